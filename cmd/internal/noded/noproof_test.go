//go:build e2e

package noded

import (
	"io"
	"os"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/proto/host"
)

// The daemons have the kind of the machine that runs the test.
func TestCheck_NamesAGuestWithoutProof(t *testing.T) {
	t.Parallel()
	methods := map[string]string{"bare": "reset { dog { } }", "declared": `reset { dog { never_paused = "yes" } }`}
	f := &farm{t: t, procs: map[string]*command{}, Cluster: testbed.NewCluster(t, localcluster.Config{
		Name: "farm", Servers: []string{"lk1"}, Nodes: []string{"bare", "declared"}, Devices: `dog { agent = "fence_watchdog" }`,
		Methods: func(machine string) string { return methods[strings.Replace(machine, "lk1", "bare", 1)] },
	})}
	check := func(node, want string) {
		t.Helper()
		var said strings.Builder
		Main(f.Machine(node).NodeCommand("--check", "--watchdog", os.DevNull).Args[1:], io.Discard, &said)
		if host.IsPhysical() {
			want = ""
		}
		if !strings.Contains(said.String(), want) || strings.Contains(said.String(), "never_paused") != (want != "") {
			t.Errorf("%s: --check says %q, want %q", node, &said, want)
		}
	}
	check("declared", "node declared may be left without proof")
	f.StartServer("lk1")
	f.startNodes()
	check("bare", "node bare cannot be fenced")
	check("declared", "")
}
