package lockstate

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Output is what the owner of a Lock has to do after an input.
type Output struct {
	Result Result
	Send   Send
	// Read is the length of the value block that a grant has read, 0 for none.
	Read int
	// Surplus is Ask.Surplus of a granted call.
	Surplus bool
}

// Result is what an input means for the caller.
type Result uint8

const (
	Nothing  Result = iota
	Waits           // the call is queued
	Blocks          // other requests wait for the lock
	OldToken        // a grant was ignored; no server that keeps the protocol sends it

	Granted
	Failed // the reply or the event has the reason
	Canceled
	OtherMode // the request of an earlier process was granted, in a mode that the caller does not want
)

// Ends reports whether the call is over.
func (r Result) Ends() bool { return r >= Granted }

// Send is a request that has to follow.
type Send uint8

const (
	SendNothing Send = iota
	// SendCancel is a CANCEL, whose reply is for CancelReply.
	SendCancel
	// SendAcknowledge is an UNLOCK that lets the servers forget the denial of a new lock.
	SendAcknowledge
	// SendRelease is an UNLOCK of a new lock that was granted after its caller had returned.
	SendRelease
)

// Reply takes the reply to the request of the call, or nil if the session has ended.
func (l *Lock) Reply(r *gulmv1.Reply) Output {
	c := &l.call
	switch {
	case c.request != asked: // the lock was unlocked meanwhile
		return Output{}
	case ReplyWaits(r, c.recalls):
		c.request = answered
		if r.GetOutcome() == gulmv1.Outcome_OUTCOME_REFUSED && c.mode == PW { // an older release has requested PR or CW itself
			c.orCW, c.orPR = c.orCW || l.mode == PR, c.orPR || l.mode == CW
		}
		return Output{Result: Waits}
	case r.GetOutcome() != gulmv1.Outcome_OUTCOME_GRANTED:
		return l.fail(Failed)
	}
	return l.grant(Mode(r.GetMode()), r.GetToken(), Status(r.GetStatus()), r.GetValue())
}

// CancelReply takes the reply to a CANCEL. Only CANCELLED ends the call. GRANTED says no more than that nothing waits: it is also the reply
// after a denied conversion, and it has neither the status nor the value block of a grant.
func (l *Lock) CancelReply(r *gulmv1.Reply) Output {
	if !l.Queued() { // replies come in order, so its call has ended
		return Output{}
	}
	if r.GetOutcome() != gulmv1.Outcome_OUTCOME_CANCELLED {
		l.call.cancel = answered
		return Output{}
	}
	l.remain(Mode(r.GetMode()))
	return l.fail(Canceled)
}

// Event takes an event with the lock's number. A grant or denial ends the call if, and only if, that is queued. Otherwise it
// is about an earlier request, or describes the lock to a new stream, and changes nothing.
func (l *Lock) Event(e *gulmv1.Event) Output {
	switch kind := e.GetKind(); {
	case l.phase == Gone, l.phase == Requested && !l.Queued(): // it is about an earlier lock with this number
	case kind == gulmv1.EventKind_EVENT_KIND_BLOCKING:
		return Output{Result: Blocks}
	case !l.Queued():
	case kind == gulmv1.EventKind_EVENT_KIND_GRANTED:
		return l.grantQueued(e)
	case kind != gulmv1.EventKind_EVENT_KIND_DENIED:
	case l.phase == Requested:
		l.End()
		return Output{Result: Failed, Send: SendAcknowledge}
	default:
		l.remain(Mode(e.GetMode()))
		return l.fail(Failed)
	}
	return Output{}
}

func (l *Lock) grantQueued(e *gulmv1.Event) Output {
	mode, status, value := Mode(e.GetMode()), Status(e.GetStatus()), e.GetValue()
	switch {
	case e.GetToken() <= l.token:
		return Output{Result: OldToken}
	case l.call.recalls && !l.call.wants(mode):
		l.demoted = l.loses(mode, status)
		l.mode, l.used, l.token = mode, mode, e.GetToken()
		return l.fail(OtherMode)
	case mode < l.mode && status&statusDemoted == 0:
		value = nil // such a grant reads no block, but its repetition has one
	}
	return l.grant(mode, e.GetToken(), status, value)
}

// grant ends the call with success.
func (l *Lock) grant(mode Mode, token uint64, status Status, value []byte) Output {
	c, used, out := l.call, mode, Output{Result: Granted, Surplus: l.call.surplus}
	if c.abandoned && l.phase == Requested {
		l.End()
		return Output{Result: Canceled, Send: SendRelease}
	}
	if c.surplus {
		used = Meet(mode, c.mode)
	}
	if c.value == mayWrite && Writes(l.mode, mode) {
		l.wrote(l.block.sent)
	}
	if len(value) > 0 && c.value != hasTerms {
		l.ownBlock().value, out.Read = slices.Clone(value), len(value)
	}
	l.demoted = c.abandoned && l.loses(used, status)
	l.phase, l.mode, l.used, l.token, l.call = Held, mode, used, token, call{}
	l.status = status | c.status
	return out
}

// loses reports whether a result that is a failure for the caller leaves it without its mode, or has interrupted that.
func (l *Lock) loses(mode Mode, status Status) bool {
	return l.demoted || !Covers(mode, l.used) || status&statusDemoted != 0
}

// remain sets the mode that a failed conversion has left.
func (l *Lock) remain(mode Mode) {
	if l.phase == Held && mode != l.mode {
		l.demoted = l.loses(mode, 0)
		l.mode, l.used = mode, mode
		l.status |= statusDemoted
	}
}

// fail ends the call without success. A new lock is gone, a converted one stays.
func (l *Lock) fail(result Result) Output {
	if l.call = (call{}); l.phase == Requested {
		l.End()
	}
	return Output{Result: result}
}
