//go:build e2e

package server

import (
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

func TestIsLoggedIn_NeedsAServerSessionOfThisBootUnlessTheStateLags(t *testing.T) {
	daemon := state.Login{LoginRequest: member.LoginRequest{Node: "lk1", BootID: "boot", LoginID: member.LoginID{1}}}
	cluster := &ccs.Config{}
	cluster.Lock.FenceServers, cluster.Lock.Servers = true, []string{"lk1"}
	for name, tt := range map[string]struct {
		applied state.Command
		login   uint64
		want    bool
	}{
		"this boot":                {state.ServerEntered{Server: "lk1", BootID: "boot"}, 1, true},
		"an earlier boot":          {state.ServerEntered{Server: "lk1", BootID: "earlier"}, 1, false},
		"only its node daemon":     {daemon, 1, false},
		"its login is not applied": {daemon, 2, true},
	} {
		s := &Server{opt: Options{Name: "lk1", BootID: "boot"}, machine: machine.New(func(*machine.Applied) {}), configuration: &configuration{}}
		s.configuration.current.Store(&version{Config: cluster})
		applied := s.machine.Apply(1, 1, codec.Encode(1, tt.applied))
		if result, ok := applied.(state.Result); !ok || result.Reason != reason.None {
			t.Fatalf("%s: %+v", name, applied)
		}
		if got := s.isLoggedIn(tt.login); got != tt.want {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

// A server that waits for its removal gets no session, so it must not keep asking for one.
func TestIsLoggedIn_UnconfiguredServerEntersOnlyToEndAFence(t *testing.T) {
	cluster := &ccs.Config{}
	cluster.Lock.FenceServers = true
	s := &Server{opt: Options{Name: "lk1", BootID: "boot"}, machine: machine.New(func(*machine.Applied) {}), configuration: &configuration{}}
	s.configuration.current.Store(&version{Config: cluster})
	for i, x := range []struct {
		applied state.Command
		want    bool
	}{
		{state.BeginTerm{Term: 1, Server: "lk2"}, true},
		{state.RaiseLevel{Term: 1, Level: 5}, true},
		{state.ServerEntered{Server: "lk1", BootID: "earlier"}, true},
		{state.Expire{Term: 1, NodeID: member.NodeID{Node: "lk1", Incarnation: 1}, Seen: 9}, false},
	} {
		s.machine.Apply(uint64(i+1), 1, codec.Encode(1, x.applied))
		if got := s.isLoggedIn(0); got != x.want {
			t.Errorf("after %T: %v, want %v", x.applied, got, x.want)
		}
	}
}
