package state_test

import (
	"slices"
	"testing"

	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

func newClusterAt(t *testing.T, level uint32) *cluster {
	c := newCluster(t, state.Limits{})
	c.must(state.RaiseLevel{Term: 1, Level: level})
	return c
}

func (c *cluster) wantReason(command state.Command, want reason.Reason) {
	c.Helper()
	if got := c.do(command).Reason; got != want {
		c.Errorf("%T %+v: %v, want %v", command, command, got, want)
	}
}

func bootOf(node, bootID string) state.Machine {
	return state.Machine{Node: node, BootID: bootID, Hardware: host.NamedHardware(node)}
}

func TestAhead_BlocksGrantsUntilAcknowledged(t *testing.T) {
	c := newClusterAt(t, 4)
	a, b := c.enter("a"), c.enter("b")
	c.ask(a, lockOn("x", lock.EX))
	c.ask(b, lockOn("x", lock.EX))
	c.wantReason(state.FoundAhead{Term: 2, Machine: bootOf("added", "1")}, reason.StaleTerm)
	c.wantReason(state.FoundAhead{Term: 1}, reason.Invalid)
	c.must(state.FoundAhead{Term: 1, Machine: bootOf("added", "1")})
	c.wantReason(state.FoundAhead{Term: 1, Machine: bootOf("added", "2")}, reason.WrongState)
	if r := c.must(state.Logout{Session: a}); len(r.Events) > 0 {
		t.Errorf("a logout brought %+v", r.Events)
	}
	c.survives()

	c.openDoubt(1000)
	c.wantReason(state.CloseDoubt{Term: 1000}, reason.InUse)
	c.must(state.FenceAcknowledged{Term: 1000, NodeID: member.NodeID{Node: "added"}, Operator: "op"})
	if r := c.must(state.CloseDoubt{Term: 1000}); len(r.Events) != 1 || !slices.Equal(c.Doubt().Settled, []string{"added"}) {
		t.Errorf("the end of the doubt brought %+v; settled are %v", r.Events, c.Doubt().Settled)
	}
	c.survives()
	c.must(state.FoundAhead{Term: 1000, Machine: bootOf("added", "1")})
	if settled := c.Doubt().Settled; len(settled) > 0 {
		t.Errorf("settled are %v", settled)
	}
}

// Without an earlier doubt there is no term to take the next token from.
func TestAhead_FirstDoubtGrantsAtItsEnd(t *testing.T) {
	c := newClusterAt(t, 4)
	a, b := c.enter("a"), c.enter("b")
	c.ask(a, lockOn("x", lock.EX))
	c.ask(b, lockOn("x", lock.EX))
	c.must(state.FoundAhead{Term: 1, Machine: bootOf("added", "1")})
	c.must(state.Logout{Session: a})
	c.wantReason(state.AheadRebooted{Term: 1, Machine: bootOf("added", "1")}, reason.NotPending)
	c.wantReason(state.AheadRebooted{Term: 2, Machine: bootOf("added", "2")}, reason.StaleTerm)
	c.must(state.AheadRebooted{Term: 1, Machine: bootOf("added", "2")})
	if r := c.must(state.CloseDoubt{Term: 1}); len(r.Events) != 1 {
		t.Errorf("the end of the doubt brought %+v", r.Events)
	}
	c.survives()
}

func TestAhead_NeedsLevel4(t *testing.T) {
	newClusterAt(t, 3).wantReason(state.FoundAhead{Term: 1, Machine: bootOf("a", "1")}, reason.Level)
}

// The log that takes a login for a reboot may lack an earlier login of the same boot.
func TestDoubt_RebootSettlesNothing(t *testing.T) {
	for level, settles := range map[uint32]bool{3: true, 4: false} {
		c := newClusterAt(t, level)
		first, next := login("a", "1", 1), login("a", "2", 2)
		first.Hardware, next.Hardware, next.Replaces = host.NamedHardware("a"), host.NamedHardware("a"), 1
		c.must(first)
		c.openDoubt(1000)
		c.must(next)
		if got := len(c.Doubt().Settled) > 0; got != settles {
			t.Errorf("level %d: settled: %v", level, got)
		}
		if settles {
			c.must(state.RaiseLevel{Term: 1000, Level: 4})
			if len(c.Doubt().Settled) > 0 || !c.Lacks(1, 1000) {
				t.Errorf("after the upgrade: %+v", c.Doubt())
			}
		}
	}
}

func TestLacks_RemembersEachGap(t *testing.T) {
	c := newClusterAt(t, 4)
	ends := map[uint64]uint64{}
	for term := uint64(1); term < 100; term++ {
		ends[term] = c.Index()
		c.openDoubt(term + 1)
		if term > 70 {
			c.must(state.CloseDoubt{Term: term + 1})
		}
		// No gap of the open doubt is forgotten, and none of the newest ones.
		for earlier := uint64(1); earlier <= term; earlier++ {
			recent := earlier+60 > term
			if (recent || term <= 70) && !c.Lacks(earlier, ends[earlier]+1) || recent && c.Lacks(earlier, ends[earlier]) {
				t.Fatalf("in term %d, term %d ends elsewhere than at index %d", term+1, earlier, ends[earlier])
			}
		}
	}
	if n := len(c.Doubt().Gaps); n > 64 {
		t.Errorf("%d gaps", n)
	}
	c.survives()
}

// A writer whose mount is lost may have rebooted unnoticed, so spectators wait although no machine was fenced.
func TestDoubt_FreeJournalsAreReplayed(t *testing.T) {
	for name, x := range map[string]struct{ level6, mountsLost, onlySpectator, failed, late, dirty bool }{
		"spectator at level 6":          {level6: true, mountsLost: true, onlySpectator: true, dirty: true},
		"spectator, nothing is lost":    {level6: true, onlySpectator: true},
		"nothing is lost":               {},
		"writer":                        {mountsLost: true, dirty: true},
		"spectator":                     {mountsLost: true, onlySpectator: true},
		"spectator after a late report": {mountsLost: true, onlySpectator: true, late: true, dirty: true},
		"spectator after a failure":     {mountsLost: true, onlySpectator: true, failed: true, dirty: true},
	} {
		c := newClusterAt(t, map[bool]uint32{false: 4, true: 6}[x.level6])
		writer, spectator := c.enter("a"), c.enter("b")
		c.ask(writer, state.Request{Op: state.OpMount, Lockspace: 1, Journals: 2})
		c.ask(writer, state.Request{Op: state.OpMounted, Lockspace: 1})
		c.ask(spectator, state.Request{Op: state.OpMount, Lockspace: 1, Flags: state.MountSpectator})
		if x.onlySpectator {
			c.ask(writer, state.Request{Op: state.OpUnmount, Lockspace: 1})
		}
		if x.late {
			c.must(state.FoundAhead{Term: 1, Machine: bootOf("c", "1")})
			c.must(state.AheadRebooted{Term: 1, Machine: bootOf("c", "2")})
		} else {
			c.openDoubt(1000)
		}
		if x.failed {
			c.must(state.FenceAcknowledged{Term: 1000, NodeID: member.NodeID{Node: "c"}, Operator: "op"})
		}
		c.must(state.CloseDoubt{Term: c.Term(), MountsLost: x.mountsLost})
		if got := c.Retained().HasLost(1); got != x.dirty {
			t.Errorf("%s: grants wait for a replay: %v", name, got)
		}
		c.survives()
	}
}

func TestLacks_AtEachLevel(t *testing.T) {
	for _, level := range []uint32{3, 4} {
		c := newClusterAt(t, level)
		end := c.Index()
		c.openDoubt(1000)
		c.openDoubt(2000)
		for _, x := range []struct {
			term, index uint64
			lacks       bool
		}{{1, end, false}, {1, end + 1, true}, {2, 1, true}, {1000, end, false}, {1000, end + 9, true}, {2000, end + 9, false}} {
			if got := c.Lacks(x.term, x.index); got != x.lacks {
				t.Errorf("level %d, %+v: %v", level, x, got)
			}
		}
	}
}

func TestMachine_IsOtherBoot(t *testing.T) {
	for _, x := range []struct {
		old, next state.Machine
		want      bool
	}{
		{bootOf("a", "1"), bootOf("a", "2"), true},
		{bootOf("a", "1"), bootOf("a", "1"), false},
		{bootOf("a", ""), bootOf("a", "2"), false},
		{bootOf("a", "1"), bootOf("a", ""), false},
		{bootOf("a", "1"), bootOf("b", "2"), false},
	} {
		if got := x.old.IsOtherBoot(x.next); got != x.want {
			t.Errorf("%+v: %v", x, got)
		}
	}
}

// A login that the log has may be that of another machine than the one that is ahead.
func TestAhead_RebootEndsOnlyAPresumedLogin(t *testing.T) {
	for presumed, want := range map[bool]member.State{true: member.Fenced, false: member.Expired} {
		c := newClusterAt(t, 4)
		id := member.NodeID{Node: "a"}
		if !presumed {
			c.enter("a")
			id.Incarnation = 1
		}
		c.must(state.FoundAhead{Term: 1, Machine: bootOf("a", "lost")})
		c.must(state.Expire{Term: 1, NodeID: id, Seen: c.Index()})
		c.must(state.AheadRebooted{Term: 1, Machine: bootOf("a", "next")})
		if n, _ := c.Members().Node("a"); n.State != want || len(c.Doubt().Settled) > 0 {
			t.Errorf("presumed: %v; the node is %v, settled are %v", presumed, n.State, c.Doubt().Settled)
		}
		c.survives()
	}
}

func TestAhead_ElectionInDoubtWaitsForAllNodes(t *testing.T) {
	c := newClusterAt(t, 4)
	c.must(state.FoundAhead{Term: 1, Machine: bootOf("a", "1")})
	late := c.Doubt().Late
	c.openDoubt(1000)
	if !late || c.Doubt().Late {
		t.Errorf("late before the election: %v, afterwards: %v", late, c.Doubt().Late)
	}
}
