package locks

import (
	"context"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// unlockFlags are the flags of Unlock.
const unlockFlags = Value | SpoilValue

// forceUnlock changes no result. The master delays the unlock of an NL lock to share a log entry, unless it has a flag.
const forceUnlock = Flag(gulmv1.Flag_FLAG_FORCEUNLOCK)

// Unlock queues the request to unlock, for whose reply done is called unless it is nil, and ends the lock's context. awaited says that a
// caller blocks until the reply.
func (l *Lock) Unlock(flags Flag, awaited bool, done func(*gulmv1.Reply, error)) error {
	endContext, err := l.startUnlock(flags, awaited, done)
	if endContext != nil {
		endContext(ErrUnlocked)
	}
	return err
}

// startUnlock queues the request to unlock. It returns what ends the lock's context, to be
// called without the mutex, or nil if there is no context.
func (l *Lock) startUnlock(flags Flag, awaited bool, done func(*gulmv1.Reply, error)) (context.CancelCauseFunc, error) {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.call != nil {
		l.abandonUnwanted()
	}
	switch {
	case t.core.Cause() != nil:
		return nil, t.core.Cause()
	case t.drained:
		return nil, live.ErrClosed
	case l.isKept():
		return nil, gulmerr.ErrNotHeld
	case l.call != nil && !l.call.abandoned:
		l.warnOfBusy()
		return nil, gulmerr.ErrBusy
	case !l.IsHeld():
		return nil, gulmerr.ErrNotHeld
	case flags&^unlockFlags != 0:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "flags %#x are not for unlock; use Value or SpoilValue", uint32(flags&^unlockFlags))
	}

	var result error
	if l.dropsValue(flags) { // a lock that stayed held after a deferred Unlock would be worse
		result = errValueDropped
	}
	flags |= l.releaseFlag(NL)
	var asked lockstate.Write
	if flags != 0 {
		var err error
		if asked, err = l.toWrite(flags, NL); err != nil {
			return nil, err
		}
	}

	write := l.state.Unlock(asked)
	if l.call != nil { // the servers get its CANCEL before the UNLOCK
		l.endCall(l.call, gulmerr.ErrCanceled)
		if l.in != nil {
			l.final = true
		}
	}
	endContext := l.cancel
	l.space.locks--
	if l.in != nil && l.space.cache.unlock(l.Claim, flags, write, done) {
		return endContext, result
	}
	if flags = Flag(write.Flags); awaited && l.mode() == NL {
		flags |= forceUnlock
	}
	l.release(flags, write.Value, done)
	return endContext, result
}

// release removes the lock and queues its UNLOCK.
func (l *Claim) release(flags Flag, value []byte, done func(*gulmv1.Reply, error)) {
	l.remove()
	l.pushWrite(&gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK}, flags, value, done)
}

// pushWrite queues an UNLOCK or a weakening CONVERT, which may write the value block. The servers refuse a value that is too long
// for the lockspace, whose length may not be known here. The lock must not stay held for that: the request is repeated without the
// value, which is marked as not valid.
func (l *Claim) pushWrite(msg *gulmv1.Request, flags Flag, value []byte, done func(*gulmv1.Reply, error)) {
	msg.Lock, msg.Flags, msg.Value = l.number, uint32(flags), value
	r := &stream.Request{Msg: msg, Of: l, Done: done}
	if len(value) > 0 {
		r.Done = func(reply *gulmv1.Reply, err error) {
			if err == nil && reply.GetOutcome() == gulmv1.Outcome_OUTCOME_REFUSED && reply.GetReason() == reasonInvalid {
				l.warnOfLength()
				l.pushWrite(&gulmv1.Request{Op: msg.GetOp(), Mode: msg.GetMode(), Owner: msg.GetOwner()}, SpoilValue, nil, nil)
			}
			if done != nil {
				done(reply, err)
			}
		}
	}
	l.space.table.core.Pipe.Push(r)
}

// reasonInvalid is the reason that refuses an UNLOCK for its value.
const reasonInvalid = "INVALID"
