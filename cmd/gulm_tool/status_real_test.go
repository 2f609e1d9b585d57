//go:build e2e

package main

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/identity"
)

func succeeded(r tooltest.Result) bool { return r.Code == 0 }

// TestReal_onlyStandbyReachable: commands reach the master through it, with the rights of their own certificate.
func TestReal_onlyStandbyReachable(t *testing.T) {
	t.Parallel()
	c := realCluster(t, 3, true)
	c.StartServers()
	var status parsedStatus
	hasStandby := func(r tooltest.Result) bool { return succeeded(r) && strings.Contains(r.Stdout, `"role": "standby"`) }
	if err := json.Unmarshal([]byte(eventually(t, "a standby", hasStandby, append(c.ToolArgs(), "status", "--json")...).Stdout), &status); err != nil {
		t.Fatal(err)
	}
	standby := status.Servers[slices.IndexFunc(status.Servers, func(s parsedServer) bool { return s.Role == "standby" })].Name

	// In the tool's files, the others have addresses of the cluster's network at which nothing listens.
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(c.ConfigDir())); err != nil {
		t.Fatal(err)
	}
	for i, s := range status.Servers {
		if host, _, _ := net.SplitHostPort(s.Address); s.Name != standby {
			replaceIn(t, dir, "nodes.ccs", host+`"`, fmt.Sprintf(`%s.%d"`, host[:strings.LastIndex(host, ".")], 200+i))
		}
	}
	with := func(args ...string) []string { return slices.Concat(c.ToolArgs(), []string{"--config", dir}, args) }
	if r := eventually(t, "the status", succeeded, with("status", "--check", "--json")...); strings.Count(r.Stdout, `"through": "`+standby) != 2 {
		t.Errorf("%+v", r)
	}
	own := c.Cert(identity.Server, standby)
	if r := run(with("fence", "pause", "--reason", "trial", "--tls-cert", own.Cert, "--tls-key", own.Key)...); !strings.Contains(flat(r.Stderr), "does not allow the operation") {
		t.Errorf("with the standby's certificate: %+v", r)
	}
	if r := run(with("fence", "pause", "--reason", "trial")...); r.Code != 0 {
		t.Errorf("as admin: %+v", r)
	}
}

func TestReal_configurationWarnings(t *testing.T) {
	t.Parallel()
	_, address, _ := realServer(t)
	dir := t.TempDir()
	eventually(t, "the first version", succeeded, "config", "pull", dir, "--server", address)
	if again := run("config", "pull", dir, "--server", address); !succeeded(again) {
		t.Errorf("a pull over unchanged files: %+v", again)
	}
	replaceIn(t, dir, "fence.ccs", "fence_devices {", `fence_devices { pdu { agent = "fence_mistyped" }`)
	applied := run("config", "apply", dir, "--yes", "--json", "--server", address)
	status := eventually(t, "the status", succeeded, "status", "--check", "--server", address)
	for _, want := range []string{"no node uses", "is not installed"} {
		for _, out := range []string{applied.Stdout, applied.Stderr, status.Stdout} {
			if strings.Count(strings.Join(strings.Fields(out), " "), want) != 1 {
				t.Errorf("want %q once in %s", want, out)
			}
		}
	}
	if r := run("node", "remove", "fs02", "--yes", "--server", address); r.Code != 0 || r.Stderr != "" {
		t.Errorf("a change without new warnings: %+v", r)
	}
}
