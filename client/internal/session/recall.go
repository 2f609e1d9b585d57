package session

import (
	"slices"

	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Recall returns a lock that an earlier process of the node daemon has taken with WithNumber. That process had it in mode held. From now
// on it is in mode wanted: the same or a weaker one, after a conversion that still waits is withdrawn, or a stronger one for which that process
// has waited, and which keeps its place. flags are those of a conversion. JoinOptions.OnResult learns when the servers have done so. Until then
// other requests are ErrBusy.
//
// Without flags, no request is sent for a lock that stays in its mode, if the servers have listed it so and with nothing
// outstanding. It keeps its token then.
func (ls *KernelSpace) Recall(number uint64, name string, held, wanted Mode, flags Flag) *Lock {
	n := ls.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	l := ls.newClaim(name)
	ls.forget(number)
	l.number = number
	cancelFirst := l.state.Recall(lockstate.Mode(held), lockstate.Ask{Mode: lockstate.Mode(wanted), Write: lockstate.Write{Flags: uint32(flags)}})
	l.publish()
	n.locks[number] = l.claim
	ls.locks++

	c := newCall(gulmv1.Op_OP_CONVERT, wanted)
	c.flags, c.passesOn = flags, true
	l.call = c
	if token, ok := n.core.Pipe.Settled.Take(ls.core.Number(), number, name, gulmv1.Mode(held)); ok && wanted == held && flags == 0 && n.core.Cause() == nil {
		l.follow(l.state.Settled(token), nil)
		return l
	}

	msg := &gulmv1.Request{Op: c.op, Lock: number, Mode: gulmv1.Mode(wanted), Flags: uint32(flags)}
	c.req = &stream.Request{Msg: msg, Done: l.handleRecallReply}
	if cancelFirst {
		n.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: number}})
	}
	n.core.Pipe.Push(c.req)
	return l
}

// handleRecallReply is handleReply for the conversion of Recall. A grant makes the servers repeat the blocking callbacks that still
// matter. Otherwise the lock gets those that came before Recall.
func (l *claim) handleRecallReply(reply *gulmv1.Reply, err error) {
	l.handleReply(reply, err)
	if !l.isHeld() {
		return // another Recall or Release has the number
	}
	for _, wanted := range l.space.node.core.Pipe.Unclaimed.Take(l.number) {
		if reply.GetOutcome() != gulmv1.Outcome_OUTCOME_GRANTED {
			l.addBlocked(Mode(wanted))
		}
	}
}

// forget ends the Lock that this process has with a number, if any, and leaves the servers' lock as it is. So Recall and Release also work
// for a lock of this process.
func (ls *KernelSpace) forget(number uint64) {
	l := ls.node.locks[number]
	if l == nil {
		return
	}
	if l.call != nil {
		l.endCall(l.call, gulmerr.ErrCanceled)
	}
	l.discard()
	ls.locks--
}

// Recalled says that Recall has been called for all locks of earlier processes in this lockspace that are still in use. It
// frees the list of them that the servers have sent.
func (ls *KernelSpace) Recalled() {
	ls.node.core.Mu.Lock()
	defer ls.node.core.Mu.Unlock()
	ls.node.core.Pipe.Settled.DropSpace(ls.core.Number())
}

// Release ends a lock, or a request for one, that an earlier process has left; see Recall. Its value block becomes not valid if
// that process could have written it. The number is free when the channel is closed.
func (ls *KernelSpace) Release(number uint64) <-chan struct{} {
	n := ls.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	ls.forget(number)
	released := make(chan struct{})
	n.core.Pipe.Push(&stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: number}})
	n.core.Pipe.Push(&stream.Request{
		Msg:  &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: number, Flags: uint32(Value | SpoilValue)},
		Done: func(*gulmv1.Reply, error) { close(released) },
	})
	return released
}

// WriteBack is for the node daemon. Before Recall or Release, it repeats a conversion to a weaker mode that may have been lost with an
// earlier process. flags and value are as for Weaken and SetValue: they change the value block only if the servers still have the lock in PW
// or EX, and before any waiting request is granted. The servers' mode must cover mode. term is a result of Term from before the conversion: if
// the servers may have lost log entries since, a write invalidates the block instead.
//
// It does not wait; all later requests reach the servers after it. It has no effect on a lock that waits or does not exist.
func (ls *KernelSpace) WriteBack(number uint64, mode Mode, flags Flag, value []byte, term uint64) {
	n := ls.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if n.core.Pipe.Settled.Has(ls.core.Number(), number, gulmv1.Mode(mode)) {
		return // the conversion was not lost
	}
	if flags&Value != 0 && term < n.core.Pipe.ValuesLost() { // see Pipeline.SpoilLostWrites
		flags |= SpoilValue
	}
	n.core.Pipe.Push(&stream.Request{FirstTerm: term, Msg: &gulmv1.Request{
		Op: gulmv1.Op_OP_CONVERT, Lock: number, Mode: gulmv1.Mode(mode), Flags: uint32(flags & unlockFlags), Value: slices.Clone(value),
	}})
}

// Term is for the node daemon, which keeps it for WriteBack. It returns the Raft term of the newest master that the node has reached.
func (ls *KernelSpace) Term() uint64 { return ls.node.core.Term() }
