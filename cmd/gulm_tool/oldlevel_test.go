package main

import (
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
)

func TestMaster_BelowLevel6AnswersOnlyAboutItsUpgrade(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	for level, isRejected := range map[uint32]bool{5: true, 6: false} {
		c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Level = level })
		if r := on(c, "fence", "resume", "--yes"); (r.Code != 0) != isRejected || strings.Contains(flat(r.Stderr), "needs level 6") != isRejected {
			t.Errorf("resume at level %d: %+v", level, r)
		}
		if r := on(c, "status"); (r.Code != 0) != isRejected || strings.Contains(flat(r.Stdout+r.Stderr), "older than 0.6.0") != isRejected {
			t.Errorf("status at level %d: %+v", level, r)
		}
		if r := on(c, "upgrade", "status"); !strings.Contains(r.Stdout, "the cluster has level") {
			t.Errorf("upgrade status at level %d: %+v", level, r)
		}
	}
}
