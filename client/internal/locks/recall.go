package locks

import (
	"slices"

	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Recall returns a lock that an earlier process of the node daemon has taken with Terms.Number. That process had it in mode held. From now
// on it is in mode wanted: the same or a weaker one, after a conversion that still waits is withdrawn, or a stronger one for which that process
// has waited, and which keeps its place. flags are those of a conversion. JoinOptions.OnResult learns when the servers have done so. Until then
// other requests are ErrBusy.
//
// Without flags, no request is sent for a lock that stays in its mode, if the servers have listed it so and with nothing
// outstanding. It keeps its token then.
func (sp *Space) Recall(number uint64, name string, held, wanted Mode, flags Flag) *Lock {
	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	l := sp.newClaim(name)
	sp.forget(number)
	l.number = number
	cancelFirst := l.state.Recall(held, lockstate.Ask{Mode: wanted, Write: lockstate.Write{Flags: uint32(flags)}})
	l.publish()
	t.claims[number] = l.Claim
	sp.locks++

	c := newCall(gulmv1.Op_OP_CONVERT, wanted)
	c.flags, c.passesOn = flags, true
	l.call = c
	if token, ok := t.core.Pipe.Settled.Take(sp.core.Number(), number, name, gulmv1.Mode(held)); ok && wanted == held && flags == 0 && t.core.Cause() == nil {
		l.follow(l.state.Settled(token), nil)
		return l
	}

	msg := &gulmv1.Request{Op: c.op, Lock: number, Mode: gulmv1.Mode(wanted), Flags: uint32(flags)}
	c.req = &stream.Request{Msg: msg, Done: l.handleRecallReply}
	if cancelFirst {
		t.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: number}})
	}
	t.core.Pipe.Push(c.req)
	return l
}

// handleRecallReply is handleReply for the conversion of Recall. A grant makes the servers repeat the blocking callbacks that still
// matter. Otherwise the lock gets those that came before Recall.
func (l *Claim) handleRecallReply(reply *gulmv1.Reply, err error) {
	l.handleReply(reply, err)
	if !l.IsHeld() {
		return // another Recall or Release has the number
	}
	for _, wanted := range l.space.table.core.Pipe.Unclaimed.Take(l.number) {
		if reply.GetOutcome() != gulmv1.Outcome_OUTCOME_GRANTED {
			l.addBlocked(Mode(wanted))
		}
	}
}

// forget ends the Lock that this process has with a number, if any, and leaves the servers' lock as it is. So Recall and Release also work
// for a lock of this process.
func (sp *Space) forget(number uint64) {
	l := sp.table.claims[number]
	if l == nil {
		return
	}
	if l.call != nil {
		l.endCall(l.call, gulmerr.ErrCanceled)
	}
	l.discard()
	sp.locks--
}

// Recalled says that Recall has been called for all locks of earlier processes in this lockspace that are still in use. It
// frees the list of them that the servers have sent.
func (sp *Space) Recalled() {
	sp.table.core.Mu.Lock()
	defer sp.table.core.Mu.Unlock()
	sp.table.core.Pipe.Settled.DropSpace(sp.core.Number())
}

// Release ends a lock, or a request for one, that an earlier process has left; see Recall. Its value block becomes not valid if
// that process could have written it. The number is free when the channel is closed.
func (sp *Space) Release(number uint64) <-chan struct{} {
	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	sp.forget(number)
	released := make(chan struct{})
	t.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: number}})
	t.core.Pipe.Push(&stream.Request{
		Msg:  &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: number, Flags: uint32(Value | SpoilValue)},
		Done: func(*gulmv1.Reply, error) { close(released) },
	})
	return released
}

// WriteBack is for the node daemon. Before Recall or Release, it repeats a conversion to a weaker mode that may have been lost with an
// earlier process. flags and value are as for Weaken and SetValue: they change the value block only if the servers still have the lock in PW
// or EX, and before any waiting request is granted. The servers' mode must cover mode. term is a result of core.Session.Term from before the conversion: if
// the servers may have lost log entries since, a write invalidates the block instead.
//
// It does not wait; all later requests reach the servers after it. It has no effect on a lock that waits or does not exist.
func (sp *Space) WriteBack(number uint64, mode Mode, flags Flag, value []byte, term uint64) {
	t := sp.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if t.core.Pipe.Settled.Has(sp.core.Number(), number, gulmv1.Mode(mode)) {
		return // the conversion was not lost
	}
	if flags&Value != 0 && term < t.core.Pipe.ValuesLost() { // see Pipeline.SpoilLostWrites
		flags |= SpoilValue
	}
	t.core.Pipe.Push(&stream.Request{FirstTerm: term, Msg: &gulmv1.Request{
		Op: gulmv1.Op_OP_CONVERT, Lock: number, Mode: gulmv1.Mode(mode), Flags: uint32(flags & unlockFlags), Value: slices.Clone(value),
	}})
}
