package session

import (
	"context"
	"fmt"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/lockstate"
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
	ls.delegations.giveBack(true)
	ends = ls.removeLocks(nil, ErrNoLockspace)
	return ls.core.PushLeave(gulmv1.LeaveFlag_LEAVE_FLAG_FORCE), ends, nil
}

// removeLocks removes the lockspace's locks on names that match a mask: the next request ends
// them on the servers. Calls that wait for one fail with err. It returns what ends the contexts
// of the locks, to be called without the node's lock.
func (ls *Lockspace) removeLocks(mask []byte, err error) (ends []context.CancelCauseFunc) {
	ls.node.callbacks.revoke(ls, mask, err)
	for _, l := range ls.node.locks {
		if l.space != ls || !matches(mask, l.name) {
			continue
		}
		if l.in != nil && l.hasSurplus() && l.owed == NL && !l.returning {
			ls.cache.giveBack(l, NL) // or the servers would invalidate its value block, or retain it
		}
		if l.isUnused() {
			ls.cache.forget(l)
		}
		if l.state.Phase() == lockstate.Gone {
			continue
		}

		abandoned := l.file != nil && l.returning || l.state.Phase() == lockstate.Requested && l.call.abandoned
		if l.call != nil {
			l.endCall(l.call, err)
		}
		l.remove()
		if abandoned {
			ls.removeAbandoned()
		} else {
			ls.locks--
		}

		if l.cancel != nil {
			ends = append(ends, l.cancel)
		}
	}
	return ends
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
