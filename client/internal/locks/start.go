package locks

import (
	"context"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// StartLock requests a lock and returns it at once.
func (sp *Space) StartLock(ctx context.Context, name string, mode Mode, ask Terms) (*Lock, error) {
	l, err := sp.newLock(name, ask)
	if err == nil {
		err = l.Start(ctx, gulmv1.Op_OP_LOCK, mode, ask)
	}
	if err != nil {
		return nil, l.Wrap("lock", err)
	}
	return l, nil
}

// Weaken changes the lock to a mode that the present one covers.
func (l *Lock) Weaken(mode Mode, flags Flag, done func()) error {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	switch busy, err := l.checkReady(false); {
	case err != nil:
		return err
	case busy != nil:
		return gulmerr.ErrBusy
	case flags&^unlockFlags != 0:
		return gulmerr.New(gulmerr.ErrInvalid, "flags %#x are not for weaken; use Value or SpoilValue", uint32(flags&^unlockFlags))
	}
	flags |= l.releaseFlag(mode)
	asked, err := l.toWrite(flags, mode)
	if err != nil {
		return err
	}
	l.space.cache.owe(l.Claim)
	write, ok := l.state.Weaken(mode, asked)
	if !ok {
		return gulmerr.New(gulmerr.ErrInvalid, "%v does not cover %v", l.CallerMode(), mode)
	}
	l.publish()

	left := mode
	if l.in != nil {
		left = l.space.cache.prepareWeakening(l.Claim, flags)
	}
	l.state.Lower(left)
	switch {
	case len(write.Value) == 0 || l.space.valueLen != 0:
		l.pushWeaken(write, done)
	case mode < PW && left >= PW:
		l.space.cache.writeAhead(l.Claim, left, flags, write.Value, l.weakened(nil))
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
	l.space.table.core.Pipe.Push(&stream.Request{Of: l.Claim, Msg: msg, Done: l.weakened(done)})
}

// weakened returns what takes the reply to such a conversion.
func (l *Lock) weakened(done func()) func(*gulmv1.Reply, error) {
	t := l.space.table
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
			t.callbacks.push(callback{kind: doneCallback, lock: l, done: done})
		}
	}
}

// InUse says that a lock with Cached is needed now.
func (l *Lock) InUse() {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if t.core.Cause() == nil && l.IsHeld() {
		t.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_IN_USE, Lock: l.number}})
	}
}

// ReportUnlock passes the reply to an unlock on to OnResult. It is for the argument done of Unlock.
func (l *Lock) ReportUnlock(reply *gulmv1.Reply, err error) {
	l.space.table.callbacks.push(callback{kind: resultCallback, lock: l, err: core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_UNLOCKED)})
}

// Cancel withdraws the request that StartLock or StartConvert has started.
func (l *Lock) Cancel() error {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.call == nil || !l.call.passesOn || l.isKept() {
		return l.Wrap("cancel", gulmerr.ErrNotHeld)
	}
	l.withdraw()
	return nil
}

// Start queues a request whose result OnResult gets.
func (l *Lock) Start(ctx context.Context, op gulmv1.Op, mode Mode, ask Terms) error {
	if err := l.CheckResults(); err != nil {
		return err
	}
	ask.PassesOn = true
	_, err := l.begin(ctx, op, mode, ask)
	return err
}

// CheckResults refuses calls whose result would get lost.
func (l *Lock) CheckResults() error {
	if l.space.onResult == nil {
		return gulmerr.New(gulmerr.ErrInvalid, "the lockspace was joined without JoinOptions.OnResult")
	}
	return nil
}
