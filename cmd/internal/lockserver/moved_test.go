//go:build e2e

package lockserver

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server"
)

// TestMoved_ListensAtTheAddressOfItsFiles: the machine has both addresses, as any has on loopback.
func TestMoved_ListensAtTheAddressOfItsFiles(t *testing.T) {
	f := newFarm(t, localcluster.Config{})
	m := f.Machine(f.Standbys(f.StartServers())[0])
	proctest.Eventually(t, func() string {
		if _, err := os.Stat(filepath.Join(m.DataDir, server.AcceptedFile)); err != nil {
			return err.Error()
		}
		return ""
	})
	f.Stop(m.Name)
	elsewhere, err := f.AddMachine("elsewhere")
	f.Must(err)
	nodes, err := os.ReadFile(filepath.Join(f.ConfigDir(), "nodes.ccs"))
	f.Must(err)
	if out, err := m.ServerCommand("--check").CombinedOutput(); err != nil || strings.Contains(string(out), "files differ") {
		t.Errorf("--check: %v\n%s", err, out)
	}
	f.WriteFile("nodes.ccs", strings.ReplaceAll(string(nodes), `"`+m.IP+`"`, `"`+elsewhere.IP+`"`))
	if out, err := m.ServerCommand("--check").CombinedOutput(); err != nil || !strings.Contains(string(out), "files differ in nodes/"+m.Name+"/address") {
		t.Errorf("--check: %v\n%s", err, out)
	}

	m.Core = elsewhere.Core
	f.StartServer(m.Name)
	proctest.Eventually(t, func() string {
		if s, err := f.Status(m.Name); err != nil || !s.GetQuorate() {
			return "it takes no part at its new address"
		}
		return ""
	})
}
