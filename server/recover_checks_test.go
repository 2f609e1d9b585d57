//go:build e2e

package server

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/rpc"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestRecover_ProbesTheSurvivorAndTheCallersAddresses(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.run(0, 1, 2)
		s.stop(1, 2)
		survivor := s.hosts[0].server
		st, err := survivor.knownState()
		s.must(err)

		moved := s.config.Source()
		moved.Nodes = bytes.Replace(moved.Nodes, []byte("127.0.1.2"), []byte("127.0.1.9"), 1)
		port := s.listen(strings.Replace(s.config.Servers()[1].CoreAddr, "127.0.1.2", "127.0.1.9", 1), bufconn.Listen(1<<16))
		defer port.Close()
		go func() {
			for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
				_ = conn.Close()
			}
		}()

		for live, r := range map[string]rpc.Recovery{
			"":                 {},
			"lk1 at 127.0.1.1": {Saved: strings.NewReader("a backup has no survivor")},
			"lk2 at 127.0.1.9": {Files: moved},
		} {
			err := survivor.checkNoLiveCluster(t.Context(), st, r)
			if (err != nil) != (live != "") || err != nil && !strings.Contains(err.Error(), live) {
				t.Errorf("%v, want %q", err, live)
			}
		}
	})
}

func TestRecover_SparesOnlyAMachineWithoutANode(t *testing.T) {
	for name, c := range map[string]struct {
		opt  Options
		want bool
	}{
		"unknown":   {},
		"no node":   {Options{Node: func() bool { return false }}, false},
		"logged in": {Options{Node: func() bool { return true }}, true},
	} {
		if got := c.opt.mayUseLocks(); got != c.want {
			t.Errorf("%s: it may use locks: %v", name, got)
		}
	}
}

func TestRecover_ForgetsOnlyDepartedHostsOfAPattern(t *testing.T) {
	cluster, err := ccs.Parse(ccs.Source{
		Cluster: []byte(`cluster { name = "farm" lock_gulm { servers = ["web-listed"] fence_servers = "no" } }`),
		Nodes:   []byte(`nodes { unfenced = ["web-*"] web-listed { ip_interfaces { eth0 = "192.0.2.1" } } }`), Fence: []byte("fence_devices {}"),
	})
	if err != nil {
		t.Fatal(err)
	}
	st, index := state.New(), uint64(0)
	apply := func(c state.Command) state.Result {
		index++
		return st.Apply(index, int64(index), c)
	}
	apply(state.BeginTerm{Term: 1, Server: "lk1"})
	for _, name := range []string{"web-gone", "web-listed", "removed", "web-running", "web-expired"} {
		session := apply(state.Login{LoginRequest: member.LoginRequest{Node: name, BootID: "boot", LoginID: member.LoginID{1}}}).Login
		switch name {
		case "web-running":
		case "web-expired":
			apply(state.Expire{Term: 1, NodeID: member.NodeID{Node: name, Incarnation: session.Incarnation}, Seen: index})
		default:
			apply(state.Logout{Session: session.Number})
		}
	}
	if got := departedHosts(st, cluster); !slices.Equal(got, []string{"web-gone"}) {
		t.Errorf("departed are %v", got)
	}
}
