//go:build e2e

package main

import (
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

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
