//go:build e2e

package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

// TestReal_setupRepeated runs a script twice against a real lock server, which has the passwords sealed.
func TestReal_setupRepeated(t *testing.T) {
	t.Parallel()
	c := realCluster(t, 1, true)
	s := script{t, c.Path("cert")}
	s.must(os.RemoveAll(s.dir))
	s.runs(0, "", "cert --dir DIR init farm7", "")
	s.runs(0, "", "cert --dir DIR issue server/lk1 admin/admin", "")
	c.StartServer("lk1")
	on := " --config DIR --server " + c.Addresses()[0]
	eventually(t, "the first version", func(r tooltest.Result) bool { return r.Code == 0 }, append(c.ToolArgs(), "config", "pull", s.dir, "--yes")...)
	s.write("fence.ccs", strings.Replace(s.read("fence.ccs"), "fence_devices {", `fence_devices { pdu { agent = "fence_apc" ip = "127.0.0.1" }`, 1))
	s.runs(0, "", "config apply DIR --yes"+on, "is active")

	add := "node add fs09 127.0.0.29 --fence pdu port=9 passwd=- --yes" + on
	s.runs(0, "geheim\n", add, "fs09.bundle")
	s.write("nodes.ccs", strings.Replace(s.read("nodes.ccs"), "fs09 {", "fs09 { nodeid = 99", 1))
	s.runs(0, "", "config apply DIR --yes"+on, "version 4 is active")
	s.write("nodes.ccs", "# not applied yet\n"+s.read("nodes.ccs"))
	s.keeps(0, "geheim\n", add, "nothing was changed")
	s.keeps(0, "geheim\n", add+" --json", `fs09.bundle" } ], "unchanged": true`)
	s.keeps(gulmerr.ExitUsage, "geheim2\n", add, "passwd: a secret in the cluster, another secret in the command")
	s.keeps(gulmerr.ExitUsage, "geheim\n", strings.Replace(add, "port=9", "port=8", 1), `port: "9" in the cluster, "8" in the command`)
	s.keeps(gulmerr.ExitUsage, "geheim\n", strings.Replace(add, ".29", ".28", 1), `"127.0.0.28" in the command`)

	key := s.read("node-fs09.key")
	s.must(os.Remove(s.path("fs09.bundle"))) // as after an interruption
	s.runs(0, "geheim\n", add, "fs09.bundle")
	s.runs(0, "", "cert --dir DIR revoke node/fs09", "")
	s.keeps(gulmerr.ExitUsage, "geheim\n", add, "is revoked")
	if s.read("node-fs09.key") != key {
		t.Error("the key was replaced")
	}

	for _, line := range []string{"fence resume", "server replace lk1"} {
		s.keeps(0, "", line+on, "nothing was changed")
		s.keeps(0, "", fmt.Sprint(line, on, " --json"), `"unchanged": true`)
	}
	s.keeps(0, "", "config diff DIR"+on, "version 4")
}
