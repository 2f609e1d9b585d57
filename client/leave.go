package client

import (
	"cmp"
	"context"
	"fmt"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Leave leaves the lockspace. All locks must be unlocked before (ErrInUse). Other errors:
// ErrNoLockspace if it was left already; ctx's, after which the request goes on; what ended the
// session.
func (ls *Lockspace) Leave(ctx context.Context) error {
	for {
		answered, noneAbandoned, err := ls.startLeave()
		if err != nil {
			return fmt.Errorf("leave lockspace %q: %w", ls.name, err)
		}
		if answered != nil {
			return ls.core.AwaitLeave(ctx, answered)
		}
		select {
		case <-noneAbandoned:
		case <-ctx.Done():
			return fmt.Errorf("leave lockspace %q: %w", ls.name, context.Cause(ctx))
		}
	}
}

// startLeave queues the request to leave, and returns what is closed with the answer. While
// requests are being withdrawn it returns what to wait for before the next attempt.
func (ls *Lockspace) startLeave() (answered, noneAbandoned <-chan struct{}, err error) {
	n := ls.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if err := ls.core.CheckJoined(); err != nil {
		return nil, nil, err
	}

	switch {
	case ls.mount != nil:
		return nil, nil, gulmerr.New(ErrInUse, "it is mounted: unmount it first")
	case ls.locks.Count() > 0:
		return nil, nil, gulmerr.New(ErrInUse, "%d locks are held or requested: unlock them first", ls.locks.Count())
	}
	ls.locks.GiveAllBack()
	ls.ranges.GiveBack(true)
	if withdrawn := cmp.Or(ls.locks.Abandoned(), ls.ranges.Abandoned()); withdrawn != nil {
		return nil, withdrawn, nil
	}
	return ls.core.PushLeave(0), nil, nil
}

// LeaveForce leaves the lockspace with all locks of this node there. Their contexts end
// (ErrUnlocked), calls that wait for one fail with ErrNoLockspace, and value blocks that one of
// them could have written are marked as not valid. The caller has stopped using what the locks
// protect. Errors as for Leave; ErrInUse only if the lockspace is mounted.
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
// the mutex.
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

// Purge releases the orphans that an earlier session has left to this node (see Persistent), in
// all lockspaces, or those of all sessions with 0. It returns how many there were. Value blocks
// that one of them could have written are marked as not valid. Errors: ctx's, after which the
// request goes on; what ended the session.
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
