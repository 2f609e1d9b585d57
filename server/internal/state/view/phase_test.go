package view

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// pair is a table whose lockspace 1 begins with the members 1 and 2.
type pair struct {
	Table
	t *testing.T
}

func memberOf(node uint32, session uint64) Member {
	return Member{NodeID: member.NodeID{Node: fmt.Sprint(node), Incarnation: 1}, Number: node, Session: session}
}

func newPair(t *testing.T) *pair {
	p := &pair{t: t}
	p.Enter(1, memberOf(1, 1))
	p.Enter(1, memberOf(2, 2))
	p.confirm(1, 1, 2, 1, 2)
	p.want(Ready, 0)
	return p
}

// confirm lets each session in turn confirm the current phase.
func (p *pair) confirm(sessions ...uint64) {
	for _, session := range sessions {
		p.Confirm(1, session, p.View(1).Number, p.View(1).Phase, 0)
	}
}

func (p *pair) want(phase Phase, toRecover int) {
	p.t.Helper()
	if v := p.View(1); v.Phase != phase || len(v.Gone) != toRecover {
		p.t.Fatalf("%+v, want phase %d and %d members to recover", v, phase, toRecover)
	}
}

func TestPhase_FailedMemberIsFencedAndRecovered(t *testing.T) {
	p, failed := newPair(t), memberOf(2, 2).NodeID
	rejoin := func(want reason.Reason) {
		t.Helper()
		if got := p.Enter(1, memberOf(2, 3)); got != want {
			t.Fatalf("another session of the node enters: %v, want %v", got, want)
		}
	}
	rejoin(reason.InUse)
	p.Fail(failed)
	p.End(2)
	p.confirm(1)
	p.want(Stopping, 0)
	p.FenceSucceeded(failed)
	p.want(Listing, 1)
	rejoin(reason.InUse)
	p.confirm(1, 1)
	rejoin(reason.None)
}

func TestPhase_NeedsMatchingConfirmationAndThaw(t *testing.T) {
	for withdraws, toRecover := range map[bool]int{false: 0, true: 1} {
		p := newPair(t)
		p.Leave(1, 2, withdraws)
		p.Confirm(1, 1, p.View(1).Number-1, Stopping, 0)
		p.Confirm(1, 1, p.View(1).Number, Starting, 0)
		p.want(Stopping, 0)
		p.Frozen = true
		p.confirm(1)
		p.want(Stopping, 0)
		p.Thaw()
		p.want(Listing, toRecover)
	}
}

func TestPhase_IsRepeatedUnlessSeen(t *testing.T) {
	p := newPair(t)
	p.Begin(5, 0)
	p.Renew(1)
	if missed, seen := p.Changed(1, 4), p.Changed(1, 5); len(missed) != 1 || len(seen) != 0 {
		t.Errorf("events if missed: %+v, if seen: %+v", missed, seen)
	}
}
