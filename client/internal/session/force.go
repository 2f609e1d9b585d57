package session

import (
	"context"
	"fmt"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// LeaveForce leaves the lockspace with all locks of this node there.
func (ls *Lockspace) LeaveForce(ctx context.Context) error {
	answered, ends, err := ls.startLeaveForce()
	for _, end := range ends {
		end(ErrUnlocked)
	}
	if err != nil {
		return fmt.Errorf("leave lockspace %q: %w", ls.name, err)
	}
	return ls.core.AwaitLeave(ctx, answered)
}

// startLeaveForce removes all locks of the lockspace and queues the request to leave. It returns
// what is closed with the answer, and what ends the contexts of the locks, to be called without
// the node's lock.
func (ls *Lockspace) startLeaveForce() (answered <-chan struct{}, ends []context.CancelCauseFunc, err error) {
	n := ls.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if err := ls.core.CheckJoined(); err != nil {
		return nil, nil, err
	}
	if ls.mount != nil {
		return nil, nil, gulmerr.New(ErrInUse, "it is mounted: unmount it first, or withdraw")
	}
	ls.ranges.GiveBack(true)
	ends = ls.locks.RemoveLocks(nil, ErrNoLockspace)
	return ls.core.PushLeave(gulmv1.LeaveFlag_LEAVE_FLAG_FORCE), ends, nil
}

// Purge releases the orphans that an earlier session has left to this node (see Persistent), in all lockspaces, or those of all sessions
// with 0.
func (n *Node) Purge(ctx context.Context, session uint64) (int, error) {
	slot, err := n.core.TakeSlot(ctx)
	if err != nil {
		return 0, fmt.Errorf("purge orphans: %w", err)
	}
	defer slot.ReleaseUnused()

	n.core.Mu.Lock()
	if n.core.Cause() != nil {
		defer n.core.Mu.Unlock()
		return 0, fmt.Errorf("purge orphans: %w", n.core.Cause())
	}
	r := &stream.Request{HasSlot: slot.Use(), Msg: &gulmv1.Request{Op: gulmv1.Op_OP_PURGE, Lock: session}}
	answered := n.core.Submit(r, gulmv1.Outcome_OUTCOME_UNLOCKED, nil)
	n.core.Mu.Unlock()

	reply, err := core.AwaitAnswer(ctx, answered)
	if err != nil {
		return 0, fmt.Errorf("purge orphans: %w", err)
	}
	return int(reply.GetNumber()), nil
}
