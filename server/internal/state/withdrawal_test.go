package state_test

import (
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

func withdrawal() state.Login {
	l := login("a", "boot1", 1)
	l.WatchdogUse = member.WatchdogPausing
	return l
}

func promise(ends uint64) state.Login {
	l := login("a", "boot1", 1)
	l.Watchdog, l.WatchdogUse, l.EndsWithdrawal = names.Watchdog{ResetMs: 5000}, member.WatchdogAlways, ends
	return l
}

func TestWithdrawal_NeedsAnOperatorsPause(t *testing.T) {
	c := newCluster(t, state.Limits{})
	byOperator, byBreaker := state.PauseFencing{Term: 1, Operator: "anna"}, state.PauseFencing{Term: 1}
	c.must(state.RaiseLevel{Term: 1, Level: 3})
	c.must(login("a", "boot1", 1))
	c.must(byOperator)
	c.rejects(withdrawal(), reason.Invalid)
	c.must(state.RaiseLevel{Term: 1, Level: 4})
	c.must(withdrawal())

	c.must(state.ResumeFencing{Term: 1, Operator: "anna"})
	c.rejects(withdrawal(), reason.NotPending)
	c.must(byBreaker)
	c.rejects(withdrawal(), reason.NotPending)

	c.must(byOperator) // takes the pause over, and the breaker cannot take it back
	c.rejects(byBreaker, reason.Paused)
	c.rejects(state.ResumeFencing{Term: 1}, reason.WrongState)
	c.must(withdrawal())
}

func TestWithdrawal_OutlastsDelayedPromises(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.must(state.RaiseLevel{Term: 1, Level: 4})
	c.must(login("a", "boot1", 1))
	c.must(promise(0))
	c.must(state.PauseFencing{Term: 1, Operator: "anna"})
	first := c.must(withdrawal()).Login.Withdrawal
	newest := c.must(withdrawal()).Login.Withdrawal
	c.must(state.ResumeFencing{Term: 1, Operator: "anna"})

	for _, ends := range []uint64{0, first} {
		c.must(promise(ends))
		if g := c.Guard(c.id("a")); g.Timeout != 0 || !g.Withdrawn {
			t.Errorf("a promise that ends withdrawal %d has ended %d: %+v", ends, newest, g)
		}
	}
	c.must(promise(newest))
	if g := c.Guard(c.id("a")); g.Timeout != 5000 || g.Withdrawn {
		t.Errorf("not renewed: %+v", g)
	}
}
