package state_test

import (
	"testing"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/view"
)

// delegationRequest is for the first range of the lockspace of a daemonNode.
var delegationRequest = state.Request{Op: state.OpLock, Lock: 1, Lockspace: 1, Name: []byte(ranges.InodeDelegation(0)), Mode: lock.EX, Flags: lock.Delegation}

func newDelegatingNode(t *testing.T) *daemonNode {
	d := newDaemonNode(t)
	d.apply(state.RaiseLevel{Term: 1, Level: 2})
	d.request(d.daemon, state.Request{Op: state.OpJoin, Name: []byte("jobs")})
	return d
}

func TestInodes_NotForPrograms(t *testing.T) {
	d := newDelegatingNode(t)
	if r := d.request(d.program(3, "job", member.ProgramEnd(0)), delegationRequest); r.Outcome != lock.Refused {
		t.Errorf("a program gets %+v", r)
	}
	if r := d.request(d.daemon, delegationRequest); r.Outcome != lock.Granted {
		t.Errorf("its daemon gets %+v", r)
	}
}

// TestInodes_RetainedUntilTheView: an inode in the range of a failed node is granted after the fence, once the survivor has stopped.
func TestInodes_RetainedUntilTheView(t *testing.T) {
	d := newDelegatingNode(t)
	confirm := func(session uint64) {
		v := d.Views().View(1)
		d.request(session, state.Request{Op: state.OpConfirmView, Lockspace: 1, View: v.Number, Phase: v.Phase})
	}
	for _, session := range []uint64{d.daemon, 2} {
		d.request(session, state.Request{Op: state.OpEnterView, Lockspace: 1})
	}
	for range 10 {
		confirm(d.daemon)
		confirm(2)
	}
	if r := d.request(d.daemon, delegationRequest); r.Outcome != lock.Granted || d.Views().View(1).Phase != view.Ready {
		t.Fatalf("%+v in %+v", r, d.Views().View(1))
	}
	d.request(2, state.Request{Op: state.OpLock, Lock: 1, Lockspace: 1, Name: []byte("       2               7"), Mode: lock.PR})

	failed := member.NodeID{Node: "n1", Incarnation: 1}
	d.apply(state.Expire{Term: 1, NodeID: failed, Seen: d.index})
	d.apply(state.FenceAcknowledged{Term: 1, NodeID: failed, Operator: "operator"})
	if n := d.Locks().Counts().Waiting; n != 1 {
		t.Fatalf("%d requests wait before the survivor has stopped", n)
	}
	confirm(2)
	if n := d.Locks().Counts().Waiting; n != 0 {
		t.Errorf("%d requests wait after the survivor has stopped", n)
	}
}
