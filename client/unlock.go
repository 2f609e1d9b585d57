package client

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// unlockFlags are the flags of Unlock.
const unlockFlags = Value | SpoilValue

// Unlock unlocks the lock. It does not wait for the servers; all later requests reach them
// after it. With Value, a lock in PW or EX writes the value block (see SetValue), with
// SpoilValue it marks the block as not valid. Other flags are ErrInvalid.
//
// Other errors: ErrNotHeld if it was unlocked before; ErrBusy while another call converts it;
// ErrInvalid for a value that is too long; what ended the session. After ErrBusy and ErrInvalid
// the lock is still held.
func (l *Lock) Unlock(flags ...Flag) error {
	if err := l.unlock(union(flags), nil); err != nil {
		return l.wrap("unlock", err)
	}
	return nil
}

// UnlockWait is Unlock, but returns when the servers have unlocked the lock. If ctx ends first
// it returns ctx's error, and the request goes on.
func (l *Lock) UnlockWait(ctx context.Context, flags ...Flag) error {
	answered := make(chan error, 1)
	err := l.unlock(union(flags), func(reply *gulmv1.Reply, err error) {
		answered <- checkOutcome(reply, err, gulmv1.Outcome_OUTCOME_UNLOCKED)
	})
	if err == nil {
		select {
		case err = <-answered:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if err != nil {
		return l.wrap("unlock", err)
	}
	return nil
}

// unlock queues the request to unlock, for whose reply done is called unless it is nil, and ends
// the lock's context.
func (l *Lock) unlock(flags Flag, done func(*gulmv1.Reply, error)) error {
	endContext, err := l.startUnlock(flags, done)
	if endContext != nil {
		endContext(ErrUnlocked)
	}
	return err
}

// startUnlock queues the request to unlock. It returns what ends the lock's context, to be
// called without the node's lock, or nil if there is no context.
func (l *Lock) startUnlock(flags Flag, done func(*gulmv1.Reply, error)) (context.CancelCauseFunc, error) {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.err != nil:
		return nil, n.err
	case l.isKept():
		return nil, ErrNotHeld
	case l.call != nil && !l.call.abandoned:
		return nil, ErrBusy
	case l.phase != lockHeld:
		return nil, ErrNotHeld
	case flags&^unlockFlags != 0:
		return nil, gulmerr.New(ErrInvalid, "flags %#x are not for unlock; use Value or SpoilValue", uint32(flags&^unlockFlags))
	}

	endContext := l.cancel
	if l.in != nil && l.call == nil && flags == 0 && l.value == nil && l.toWrite == nil && l.space.cache.keep(l.claim) {
		l.space.locks--
		if done != nil {
			done(&gulmv1.Reply{Outcome: gulmv1.Outcome_OUTCOME_UNLOCKED}, nil)
		}
		return endContext, nil
	}
	if l.mode == EX {
		flags |= l.gulmValueFlag(NL)
	}
	value, err := l.valueToSend(flags)
	if err != nil {
		return nil, err
	}

	if l.call != nil { // the servers get its CANCEL before the UNLOCK
		l.endCall(l.call, gulmerr.ErrCanceled)
	}
	l.release(flags, value, done)
	l.space.locks--
	return endContext, nil
}

// release removes the lock and queues its UNLOCK. The servers refuse a value that is too long
// for the lockspace, whose length may not be known here. The lock must not stay held for that:
// it is unlocked without the value, which is marked as not valid.
func (l *claim) release(flags Flag, value []byte, done func(*gulmv1.Reply, error)) {
	l.remove()
	push := func(flags Flag, value []byte, done func(*gulmv1.Reply, error)) {
		l.space.node.pipe.push(&request{done: done, lockedBy: l.lockedBy, msg: &gulmv1.Request{
			Op: gulmv1.Op_OP_UNLOCK, Lock: l.number, Flags: uint32(flags), Value: value,
		}})
	}
	if len(value) == 0 {
		push(flags, nil, done)
		return
	}

	push(flags, value, func(reply *gulmv1.Reply, err error) {
		if err == nil && reply.GetOutcome() == gulmv1.Outcome_OUTCOME_REFUSED && reply.GetReason() == reasonInvalid {
			push(SpoilValue, nil, nil)
		}
		if done != nil {
			done(reply, err)
		}
	})
}

// reasonInvalid is the reason that refuses an UNLOCK for its value.
const reasonInvalid = "INVALID"
