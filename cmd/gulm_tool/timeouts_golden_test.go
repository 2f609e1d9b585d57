package main

import (
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

func TestTimeouts_golden(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	c.Servers[0].Set(func(s *tooltest.Script) { s.Timeouts = tooltest.DefaultTimeouts(tooltest.TwoMethods()) })
	golden(t, c, "timeouts/live.txt", 0, on(c, "timeouts", "explain"))
	golden(t, c, "timeouts/live.json", 0, on(c, "timeouts", "explain", "fs01", "--json"))
	golden(t, c, "timeouts/offline.txt", 0, on(c, "timeouts", "explain", "fs01", "--offline"))
	golden(t, c, "timeouts/unknown.txt", gulmerr.ExitNotFound, on(c, "timeouts", "explain", "fs09"))
	for _, s := range c.Servers {
		s.Stop()
	}
	if r := on(c, "timeouts", "explain"); r.Code != gulmerr.ExitNoQuorum {
		t.Errorf("without servers: %+v", r)
	}
}
