//go:build e2e

package main

import (
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func someEvents() []*gulmv1.EventsReply {
	return []*gulmv1.EventsReply{
		{Events: []*gulmv1.ClusterEvent{
			{Index: 1100, StampMs: 1_790_000_000_000, Kind: "node_expired", Description: "node fs01 expired: silent for 6 s", Node: "fs01", Incarnation: 3, Text: "silent for 6 s"},
			{Index: 1100, StampMs: 1_790_000_000_000, Kind: "journal_dirty", Description: "journal 1 of node fs01 in gfs must be replayed", Node: "fs01", Incarnation: 3, Lockspace: "gfs", Jid: 1},
		}},
		{Events: []*gulmv1.ClusterEvent{
			{Index: 1103, StampMs: 1_790_000_004_000, Kind: "node_fenced", Description: "node fs01 fenced by power/<apc>", Node: "fs01", Incarnation: 1<<53 + 1, By: "power/<apc>"},
		}},
	}
}

func TestEvents_golden(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "events/none.json", 0, on(c, "events", "--json"))
	c.Servers[0].Set(func(s *tooltest.Script) { s.Events = someEvents() })
	golden(t, c, "events/some.txt", 0, on(c, "events"))
	golden(t, c, "events/some.json", 0, on(c, "events", "--json"))

	// Without a master the standby that knows most is asked.
	c.Servers[0].Stop()
	c.Servers[1].Set(func(s *tooltest.Script) { s.Status.Master, s.Status.Quorate = "", false })
	c.Servers[2].Set(func(s *tooltest.Script) {
		s.Status.Master, s.Status.Quorate = "", false
		s.Status.AppliedIndex++
		s.Events = someEvents()
	})
	golden(t, c, "events/standby.txt", 0, on(c, "events"))
	for _, s := range c.Servers {
		s.Stop()
	}
	if r := on(c, "events", "--follow"); r.Code != gulmerr.ExitNoQuorum {
		t.Errorf("without servers: %+v", r)
	}
}

// TestEvents_follow: when the server that is followed stops, each event is printed once nevertheless.
func TestEvents_follow(t *testing.T) {
	t.Parallel()
	c := tooltest.Start(t, 1, nil)
	asked := 0
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Events = someEvents()[:1]
		s.Before = func(method string, s *tooltest.Script) {
			if method == "Events" {
				asked++
			}
			switch asked {
			case 2:
				s.Events = someEvents()
			case 3:
				s.Refuse = map[string]error{"Events": gulmerr.ErrPermission}
			}
		}
	})
	r := on(c, "events", "--follow", "--json")
	golden(t, c, "events/follow.json", gulmerr.ExitRefused, r)
}
