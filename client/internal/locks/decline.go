package locks

import (
	"google.golang.org/protobuf/proto"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// grantMessage is a reply or an event that grants a call.
type grantMessage interface {
	GetMode() gulmv1.Mode
	GetToken() uint64
	GetStatus() uint32
	GetValue() []byte
}

// declines undoes a grant from before a loss of entries, and reports whether it did. The entry with the grant may have been replaced by the lost
// ones before it was committed. Then others have had the lock since, with greater tokens, and may have failed with it.
func (l *Claim) declines(grant grantMessage) bool {
	pipe, c := &l.space.table.core.Pipe, l.call
	if c == nil || pipe.LostTokens == 0 || grant.GetToken() > pipe.LostTokens {
		return false
	}
	// The node has held these throughout, at least shared.
	if c.flags&(AdoptOrphan|reported) != 0 || c.flags&DelegateInodes != 0 && !c.isLock() {
		return false
	}
	if len(grant.GetValue()) > 0 && c.flags&Value != 0 { // also for the next grant: the block may end with this lock, and return as zeros
		l.state.ValueStatus(lockstate.Status(gulmv1.Status_STATUS_VALNOTVALID))
	}
	out, declined := l.state.Decline(Mode(grant.GetMode()), lockstate.Status(grant.GetStatus()))
	if !declined {
		return false
	}
	pipe.Push(l.undoRequest())
	if !out.Result.Ends() {
		pipe.Push(l.requestAgain())
	}
	l.follow(out, nil)
	return true
}

// raiseToken is for a grant from before a loss of entries that cannot be undone. It takes the token LostTokens, which is above
// those of the lost entries and below all later ones.
func (l *Claim) raiseToken(out lockstate.Output) {
	if out.Result == lockstate.Granted {
		l.state.Confirm(l.space.table.core.Pipe.LostTokens)
	}
}

// undoRequest returns the request that undoes the grant of the call. A lock that an earlier process has left to this node stays with the node.
func (l *Claim) undoRequest() *stream.Request {
	if !l.call.isLock() {
		kept := l.call.flags & (Cached | Persistent | NoBlocking)
		return &stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_CONVERT, Lock: l.number, Mode: gulmv1.Mode(l.mode()), Flags: uint32(kept)}}
	}
	l.space.abandoned++
	return &stream.Request{
		Msg:  &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: l.number, Flags: uint32(AdoptOrphan)},
		Done: func(*gulmv1.Reply, error) { l.space.removeAbandoned() },
	}
}

// requestAgain replaces the answered request of the call with a new one.
func (l *Claim) requestAgain() *stream.Request {
	old := l.call.req
	l.call.req = &stream.Request{Msg: proto.CloneOf(old.Msg), Done: old.Done, Of: l, Droppable: old.Droppable}
	return l.call.req
}

// The servers withdraw the queued requests of a node that they expire. One with nothing but leases can return. Its callers then
// go on waiting, at the end of the queue.

// asksAgain repeats the request of the call if the event withdraws it, and reports whether it did.
func (l *Claim) asksAgain(e *gulmv1.Event) bool {
	if !core.IsWithdrawal(e) || !l.state.Repeat(Mode(e.GetMode())) {
		return false
	}
	t := l.space.table
	if l.call.isLock() {
		t.core.AcknowledgeEnd(l.number)
	}
	t.core.Pipe.Push(l.requestAgain())
	return true
}
