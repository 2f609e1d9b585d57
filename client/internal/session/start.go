package session

import (
	"context"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// StartLock requests a lock and returns it at once.
func (ls *Lockspace) StartLock(ctx context.Context, name string, mode Mode, options ...Option) (*Lock, error) {
	ask := gather(options)
	l, err := ls.newLock(name, ask)
	if err == nil {
		err = l.start(ctx, gulmv1.Op_OP_LOCK, mode, ask)
	}
	if err != nil {
		return nil, l.wrap("lock", err)
	}
	return l, nil
}

// StartConvert requests another mode for the lock.
func (l *Lock) StartConvert(ctx context.Context, mode Mode, options ...Option) error {
	if err := l.start(ctx, gulmv1.Op_OP_CONVERT, mode, gather(options)); err != nil {
		return l.wrap("convert", err)
	}
	return nil
}

// Weaken changes the lock to a mode that the present one covers.
func (l *Lock) Weaken(mode Mode, done func(), flags ...Flag) error {
	if err := l.weaken(mode, union(flags), done); err != nil {
		return l.wrap("weaken", err)
	}
	return nil
}

func (l *Lock) weaken(mode Mode, flags Flag, done func()) error {
	n := l.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	switch busy, err := l.checkReady(false); {
	case err != nil:
		return err
	case busy != nil:
		return ErrBusy
	case flags&^unlockFlags != 0:
		return gulmerr.New(ErrInvalid, "flags %#x are not for weaken; use Value or SpoilValue", uint32(flags&^unlockFlags))
	}
	flags |= l.releaseFlag(mode)
	asked, err := l.toWrite(flags, mode)
	if err != nil {
		return err
	}
	l.space.cache.owe(l.claim)
	write, ok := l.state.Weaken(lockstate.Mode(mode), asked)
	if !ok {
		return gulmerr.New(ErrInvalid, "%v does not cover %v", l.callerMode(), mode)
	}
	l.publish()

	left := mode
	if l.in != nil {
		left = l.space.cache.prepareWeakening(l.claim, flags)
	}
	l.state.Lower(lockstate.Mode(left))
	switch {
	case len(write.Value) == 0 || l.space.valueLen != 0:
		l.pushWeaken(write, done)
	case mode < PW && left >= PW:
		l.space.cache.writeAhead(l.claim, left, flags, write.Value, l.weakened(nil))
		l.pushWeaken(lockstate.Write{}, done)
	default:
		// The servers may refuse the value. A repetition after their reply could undo a later conversion, so it follows at
		// once. If the first request succeeds, the second changes nothing: below PW a lock cannot spoil the block.
		l.pushWeaken(write, nil)
		var spoil lockstate.Write
		if mode < PW {
			spoil.Flags = uint32(SpoilValue)
		}
		l.pushWeaken(spoil, done)
	}
	return nil
}

// pushWeaken queues a conversion to the lock's new mode. It is granted at once, unless its value is too long.
func (l *Lock) pushWeaken(w lockstate.Write, done func()) {
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_CONVERT, Lock: l.number, Mode: gulmv1.Mode(l.mode()), Flags: w.Flags, Value: w.Value}
	l.space.node.core.Pipe.Push(&stream.Request{Of: l.claim, Msg: msg, Done: l.weakened(done)})
}

// weakened returns what takes the reply to such a conversion.
func (l *Lock) weakened(done func()) func(*gulmv1.Reply, error) {
	n := l.space.node
	return func(reply *gulmv1.Reply, err error) {
		if err := core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_GRANTED); err != nil {
			if reply.GetReason() == reasonInvalid {
				l.warnOfLength()
			}
			return
		}
		if l.user() == l { // the token of a later caller stays as it is
			l.state.Confirm(reply.GetToken())
		}
		if done != nil {
			n.callbacks.push(callback{lock: l, done: done})
		}
	}
}

// Unused, with StartLock, is for a lock that its caller may not need. A TryLock of another node does not fail because of it, but waits for
// the answer to OnBlocking: StartUnlock or InUse.
const Unused = cached

// InUse says that a lock with Unused is needed now.
func (l *Lock) InUse() {
	n := l.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if n.core.Cause() == nil && l.isHeld() {
		n.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_IN_USE, Lock: l.number}})
	}
}

// StartUnlock unlocks the lock as Unlock does, and OnResult learns when the servers have done so.
func (l *Lock) StartUnlock(flags ...Flag) error {
	err := l.checkResults()
	if err == nil {
		err = l.unlock(union(flags), false, func(reply *gulmv1.Reply, err error) {
			ended := &call{err: core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_UNLOCKED)}
			l.space.node.callbacks.push(callback{lock: l, result: ended})
		})
	}
	if err != nil {
		return l.wrap("unlock", err)
	}
	return nil
}

// Cancel withdraws the request that StartLock or StartConvert has started.
func (l *Lock) Cancel() error {
	n := l.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if l.call == nil || !l.call.passesOn || l.isKept() {
		return l.wrap("cancel", ErrNotHeld)
	}
	l.withdraw()
	return nil
}

// start queues a request whose result OnResult gets.
func (l *Lock) start(ctx context.Context, op gulmv1.Op, mode Mode, ask terms) error {
	if err := l.checkResults(); err != nil {
		return err
	}
	ask.passesOn = true
	_, err := l.begin(ctx, op, mode, ask)
	return err
}

// checkResults refuses calls whose result would get lost.
func (l *Lock) checkResults() error {
	if l.space.onResult == nil {
		return gulmerr.New(ErrInvalid, "the lockspace was joined without JoinOptions.OnResult")
	}
	return nil
}
