//go:build e2e

package lockserver

import (
	"net/netip"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// change edits the configuration of the running cluster, and the files with which servers are started.
func (f *farm) change(edit func(ccs.Source) (ccs.Source, error)) {
	f.T.Helper()
	proctest.Eventually(f.T, func() string {
		admin := f.Admin(f.Master())
		now, err := admin.Configuration(f.T.Context(), &gulmv1.ConfigurationRequest{})
		if err != nil {
			return err.Error()
		}
		files := now.GetFiles()
		next, err := edit(ccs.Source{Cluster: []byte(files.GetCluster()), Nodes: []byte(files.GetNodes()), Fence: []byte(files.GetFence())})
		if err != nil {
			f.T.Fatal(err)
		}
		files = &gulmv1.ConfigurationFiles{Cluster: string(next.Cluster), Nodes: string(next.Nodes), Fence: string(next.Fence)}
		_, err = admin.Configure(f.T.Context(), &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Files: files, Operator: "alice"})
		if err != nil {
			return err.Error()
		}
		f.WriteFile("cluster.ccs", files.GetCluster())
		f.WriteFile("nodes.ccs", files.GetNodes())
		return ""
	})
}

// settled waits until the master waits for nothing, so that all configured servers take part.
func (f *farm) settled() {
	f.T.Helper()
	proctest.Eventually(f.T, func() string {
		s, err := f.Status(f.Master())
		if err != nil {
			return err.Error()
		}
		for _, server := range s.GetServers() {
			if !server.GetReachable() {
				return server.GetName() + " does not answer"
			}
		}
		return strings.Join(s.GetWaitingFor(), "; ")
	})
}

// TestLockServers: a server is added, another one moves, and the master is removed. It ends by itself
// and does not start again.
func TestLockServers(t *testing.T) {
	f := newFarm(t, localcluster.Config{Nodes: []string{"spare"}})
	f.StartServers()

	t.Log("a server is added")
	f.change(func(s ccs.Source) (ccs.Source, error) { return ccs.AddServers(s, "spare") })
	f.StartServer("spare")
	f.settled()

	t.Log("a standby moves")
	moved := f.Standbys(f.Master())[0]
	elsewhere, err := f.AddMachine("elsewhere")
	f.Must(err)
	f.change(func(s ccs.Source) (ccs.Source, error) {
		return ccs.MoveServer(s, moved, netip.MustParseAddr(elsewhere.IP))
	})
	proctest.Eventually(f.T, func() string {
		s, err := f.Status(moved)
		if err == nil && s.GetConfiguration() < 3 {
			return "the server does not know its new address yet"
		}
		return strings.Join(s.GetDifferingFiles(), ", ")
	})
	f.Stop(moved)
	f.Machine(moved).Core = elsewhere.Core
	f.StartServer(moved)
	f.settled()

	t.Log("the master is removed")
	gone := f.Master()
	f.change(func(s ccs.Source) (ccs.Source, error) { return ccs.RemoveServers(s, gone) })
	f.Procs[gone].Exits(ExitLeft)
	f.settled()
	f.StartServer(gone).Exits(ExitConfig)
	if text := f.Procs[gone].Log.String(); !strings.Contains(text, "was removed from the cluster") {
		t.Errorf("it says:\n%s", text)
	}
}
