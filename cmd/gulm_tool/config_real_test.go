//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

// TestReal_config changes the configuration of a real lock server while a node holds a lock.
func TestReal_config(t *testing.T) {
	t.Parallel()
	c := realCluster(t, 1, false)
	c.StartServer("lk1")
	address := c.Addresses()[0]
	tool := func(code int, args ...string) tooltest.Result {
		t.Helper()
		r := run(append(args, "--server", address)...)
		if r.Code != code {
			t.Fatalf("%q: exit code %d, want %d: %+v", args, r.Code, code, r)
		}
		return r
	}
	eventually(t, "the first version", func(r tooltest.Result) bool { return r.Code == 0 }, "config", "show", "--server", address)
	login(t.Context(), t, "fs01", address)

	tool(0, "node", "add", "fs09", "127.0.0.29", "--fence", "people", "--yes")
	login(t.Context(), t, "fs09", address)
	if r := tool(gulmerr.ExitRefused, "node", "remove", "fs02", "fs09", "--yes"); !strings.Contains(r.Stdout, "REFUSED: node fs09 cannot be removed: it is logged in") {
		t.Errorf("%+v", r)
	}
	tool(0, "node", "remove", "fs02", "--yes")

	// A password of a fence device, first in clear and then sealed.
	pulled := t.TempDir()
	tool(0, "config", "pull", pulled)
	replaceIn(t, pulled, "fence.ccs", "fence_devices {", `fence_devices { pdu { agent = "fence_apc" ip = "192.0.2.1" passwd = "geheim" }`)
	tool(0, "config", "apply", pulled, "--yes", "-m", "first switch")
	tool(0, "config", "pull", pulled, "--yes")
	replaceIn(t, pulled, "fence.ccs", "192.0.2.1", "192.0.2.2")
	if r := tool(0, "config", "apply", pulled, "--yes"); !strings.HasPrefix(r.Stdout, "~ fence_devices/pdu/ip") || strings.Count(r.Stdout, "\n") != 3 {
		t.Errorf("%+v", r)
	}
	if r := tool(0, "config", "apply", pulled, "--yes"); !strings.Contains(r.Stdout, "nothing differs from version 5") {
		t.Errorf("%+v", r)
	}
	if r := tool(0, "config", "show"); strings.Contains(r.Stdout, "geheim") || !strings.Contains(r.Stdout, `passwd = "sealed:`) {
		t.Errorf("%+v", r)
	}
	tool(0, "config", "rollback", "3", "--yes")

	// Files with thousands of nodes are longer than a request may be.
	tool(0, "config", "pull", pulled, "--yes")
	replaceIn(t, pulled, "nodes.ccs", "nodes {", "nodes {\n"+strings.Repeat("# a long comment in place of a node\n", 60_000))
	tool(0, "config", "apply", pulled, "--timeout", "1m")
	if r := tool(0, "config", "history"); strings.Count(r.Stdout, "\n") != 8 || !strings.Contains(r.Stdout, "first switch") {
		t.Errorf("%+v", r)
	}

	// The password is nowhere on the disk.
	err := filepath.WalkDir(c.Machine("lk1").DataDir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if strings.Contains(string(data), "geheim") {
			t.Errorf("%s has the password", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
