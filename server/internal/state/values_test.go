package state_test

import (
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// The blocks are invalid for the grants of the command that ends the doubt, also that of a retained lock, and after a
// snapshot.
func TestInvalidateValues_BeforeTheDoubtEnds(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.must(state.RaiseLevel{Term: 1, Level: 2})
	a, b := c.enter("a"), c.enter("b")
	c.ask(a, lockOn("r", lock.PR))
	waits := lockOn("r", lock.EX)
	waits.Flags = lock.ValBlk
	c.ask(b, waits)

	c.openDoubt(1000)
	c.expire("a")
	if r := c.do(state.InvalidateValues{Term: 1}); r.Reason != reason.StaleTerm {
		t.Errorf("in an earlier term: %v", r.Reason)
	}
	c.must(state.InvalidateValues{Term: 1000})
	c.survives()
	c.fence("a")
	events := c.must(state.CloseDoubt{Term: 1000}).Events
	if len(events) != 1 || events[0].Kind != lock.EventGranted || events[0].Status != lock.ValNotValid {
		t.Fatalf("events %+v", events)
	}

	c.ask(b, state.Request{Op: state.OpConvert, Lock: 1, Mode: lock.NL, Flags: lock.ValBlk, Value: []byte("new")})
	c.must(state.InvalidateValues{Term: 1000})
	if r := c.ask(b, state.Request{Op: state.OpConvert, Lock: 1, Mode: lock.PR, Flags: lock.ValBlk}); r.Status != 0 || string(r.Value[:3]) != "new" {
		t.Errorf("after a write, and the same command again: %+v", r)
	}
}

// Random logs with invalidations keep two replicas equal and sound, one of which is restored from snapshots.
func TestLaw_InvalidateValues(t *testing.T) {
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < proctest.Size[uint64](2, 4); seed++ {
		r, choose := newReplicas(), newChooser(seeded(12000+seed))
		var c state.Command = state.BeginTerm{Term: 1, Server: "s1"}
		for i := range 500 {
			err := r.apply(c)
			if err == nil && i%10 == 0 {
				err = r.restore()
			}
			if err != nil {
				t.Fatalf("seed %d, command %d, %T %+v: %v", seed, i, c, c, err)
			}
			switch c = choose.command(r.a); {
			case i == 0:
				c = state.RaiseLevel{Term: 1, Level: 2}
			case i%40 == 39:
				c = state.InvalidateValues{Term: r.a.Term()}
			}
		}
		if r.a.Locks().Counters().ValuesLost == 0 {
			t.Errorf("seed %d: nothing was invalidated", seed)
		}
	}
}

func TestRaiseLevel_InvalidatesUnwrittenBlockOfFailedWriter(t *testing.T) {
	for level, want := range map[uint32]lock.Status{2: 0, 3: lock.ValNotValid} {
		c := newCluster(t, state.Limits{})
		a, b := c.enter("a"), c.enter("b")
		c.ask(a, lockOn("r", lock.EX))
		c.ask(b, lockOn("r", lock.NL))
		c.expire("a")
		c.must(state.RaiseLevel{Term: 1, Level: level})
		c.survives()
		c.fence("a")
		if r := c.ask(b, state.Request{Op: state.OpConvert, Lock: 1, Mode: lock.PR, Flags: lock.ValBlk}); r.Outcome != lock.Granted || r.Status != want {
			t.Errorf("level %d: %+v", level, r)
		}
	}
}
