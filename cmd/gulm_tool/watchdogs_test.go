package main

import (
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

const (
	dogArmed       = gulmv1.WatchdogState_WATCHDOG_STATE_ARMED
	dogWithdrawing = gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWING
	dogWithdrawn   = gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWN
)

func watched(name string, state gulmv1.WatchdogState) *gulmv1.Node {
	return &gulmv1.Node{Name: name, State: gulmv1.NodeState_NODE_STATE_LOGGED_IN, Watchdog: state}
}

func TestFencePauseAndResume_WaitForTheWatchdogs(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	states := []gulmv1.WatchdogState{dogArmed, dogWithdrawing, dogWithdrawn, dogWithdrawn, dogArmed}
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Before = func(method string, s *tooltest.Script) {
			if method == "Nodes" {
				s.Status.Nodes, states = []*gulmv1.Node{watched("fs01", states[0])}, states[1:]
			}
		}
	})
	golden(t, c, "fence/pause_withdrawn.txt", 0, on(c, "fence", "pause", "--reason", "switch"))
	golden(t, c, "fence/resume_renewed.json", 0, on(c, "fence", "resume", "--yes", "--json"))
}

func TestFencePauseAndResume_NameTheOtherNodes(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Status.Nodes = []*gulmv1.Node{ // none is logged in, so nothing is awaited
			{Name: "armed", Watchdog: dogArmed},
			{Name: "halfway", Watchdog: dogWithdrawing},
			{Name: "plain"},
			{Name: "sbd", UsesSbd: true},
			{Name: "withdrawn", Watchdog: dogWithdrawn},
		}
	})
	golden(t, c, "fence/pause_resets.txt", 5, on(c, "fence", "pause", "--reason", "switch"))
	golden(t, c, "fence/pause_resets.json", 5, on(c, "fence", "pause", "--reason", "switch", "--json"))
	golden(t, c, "fence/pause_fails.txt", 5, on(c, "fence", "pause", "--reason", "switch"))
	golden(t, c, "fence/resume_withdrawn.txt", 5, on(c, "fence", "resume", "--yes"))

	c.Servers[0].Set(func(s *tooltest.Script) { s.Refuse = map[string]error{"Nodes": gulmerr.ErrPermission} })
	if r := on(c, "fence", "pause", "--reason", "switch"); r.Code == 0 || !strings.Contains(r.Stderr, "may still reset") {
		t.Errorf("without a node list: %+v", r)
	}
}

func TestExpire_WarnsIfOnlyAWithdrawnWatchdogCouldFence(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	for _, x := range []struct {
		state       gulmv1.WatchdogState
		only, warns bool
	}{{dogWithdrawn, true, true}, {dogWithdrawn, false, false}, {dogArmed, true, false}} {
		n := watched("fs01", x.state)
		n.OnlyWatchdog = x.only
		c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Nodes = []*gulmv1.Node{n} })
		for _, flags := range [][]string{nil, {"--yes"}, {"--yes", "--json"}} {
			r := on(c, append([]string{"expire", "fs01", "--reason", "hangs"}, flags...)...)
			if strings.Contains(r.Stdout, "fs01 cannot be fenced") != x.warns {
				t.Errorf("%+v with %q: %+v", x, flags, r)
			}
		}
	}
}

func TestFencePause_NamesANodeThatVanishesMeanwhile(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	lists := [][]*gulmv1.Node{
		{watched("fs01", dogArmed), watched("fs02", dogArmed)},
		{{Name: "fs01", Departure: gulmv1.Departure_DEPARTURE_FAILED}, {Name: "fs02", Departure: gulmv1.Departure_DEPARTURE_LOGGED_OUT}},
	}
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Before = func(method string, s *tooltest.Script) {
			if method == "Nodes" {
				s.Status.Nodes, lists = lists[0], lists[1:]
			}
		}
	})
	if r := on(c, "fence", "pause", "--reason", "switch"); !strings.Contains(r.Stdout, "cut off: fs01\n") {
		t.Errorf("%+v", r)
	}
}
