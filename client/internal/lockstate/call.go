package lockstate

import gulmv1 "lock_gulmd/proto/gulm/v1"

// stage is how far a request has come.
type stage uint8

const (
	idle stage = iota
	asked
	// answered: its reply has not ended the call, so an event will.
	answered
)

// valueUse is what a grant does with the value block.
type valueUse uint8

const (
	mayRead  valueUse = iota
	mayWrite          // if the modes are those of a write
	hasTerms          // the reply has the terms of a delegation in its place
)

// call is a LOCK or CONVERT request until it is granted, refused or withdrawn.
type call struct {
	// cancel is the stage of its CANCEL. It is answered only if request is, and then the event with the result is on its way.
	request, cancel stage
	mode            Mode
	// orPR and orCW: the grant may be for that mode instead. demotes: the lock may lose its mode while it waits.
	orPR, orCW, demotes bool
	value               valueUse
	// status is what the grant cannot tell of the value block.
	status Status
	// abandoned: its caller has returned with an error. cancel is not idle.
	abandoned bool
	// recalls: the servers may have it from an earlier process.
	recalls bool
	surplus bool // see Ask
}

// Ask describes a request for a new lock or a conversion.
type Ask struct {
	Mode Mode
	Write
	// Surplus: only the caller's mode changes. The request is for the mode that the node has.
	Surplus bool
	// AwaitsStatus: the value block counts as not valid unless ValueStatus says otherwise before the grant.
	AwaitsStatus bool
}

func (a Ask) call() call {
	c := call{
		request: asked, mode: a.Mode, surplus: a.Surplus,
		orPR: a.has(gulmv1.Flag_FLAG_ALTPR), orCW: a.has(gulmv1.Flag_FLAG_ALTCW), demotes: a.has(gulmv1.Flag_FLAG_CONVDEADLK),
	}
	if a.AwaitsStatus {
		c.status = statusNotValid
	}
	if a.has(gulmv1.Flag_FLAG_DELEGATION) {
		c.value = hasTerms
	}
	return c
}

// Least returns the mode that a lock in mode held has at least, however the conversion ends.
func (a Ask) Least(held Mode) Mode { return a.call().least(held) }

func (c call) least(held Mode) Mode {
	if c.demotes {
		return NL
	}
	least := Meet(held, c.mode)
	if c.orPR {
		least = Meet(least, PR)
	}
	if c.orCW {
		least = Meet(least, CW)
	}
	return least
}

// wants reports whether the grant of a mode is a success.
func (c call) wants(mode Mode) bool {
	return mode == c.mode || mode == PR && c.orPR || mode == CW && c.orCW
}

// Calling reports whether a request is without a final answer.
func (l *Lock) Calling() bool { return l.call.request != idle }

// Queued reports whether the servers have answered that the call waits.
func (l *Lock) Queued() bool { return l.call.request == answered }

// Begin starts the first call of a lock, or a conversion of a held one without a call. It returns the mode to request.
func (l *Lock) Begin(a Ask) Mode {
	l.call = a.call()
	if a.Stores() && l.mode >= PW {
		l.call.value, l.ownBlock().sent = mayWrite, a.Value
	}
	if a.Surplus {
		return l.mode
	}
	return a.Mode
}

// Recall begins a lock of an earlier process with a conversion. It reports whether a CANCEL has to come before that; its reply is no input.
func (l *Lock) Recall(held Mode, a Ask) (cancelFirst bool) {
	l.Adopt(held, nil)
	l.Begin(a)
	l.call.recalls = true
	return Covers(held, a.Mode)
}

// Settled ends the call of Recall without a request: the servers have listed the lock in its mode, with nothing outstanding.
func (l *Lock) Settled(token uint64) Output { return l.grant(l.mode, token, 0, nil) }

// ValueStatus takes the answer for Ask.AwaitsStatus.
func (l *Lock) ValueStatus(status Status) {
	if l.Calling() {
		l.call.status = status
	}
}

// MayRetract reports whether the call can be cancelled by not sending its request.
func (l *Lock) MayRetract() bool {
	return l.call.request == asked && l.call.cancel == idle && !l.call.recalls
}

// Cancel withdraws the call, which may still be granted or denied. retracted says that its request will never be sent; see MayRetract.
func (l *Lock) Cancel(retracted bool) Output {
	switch {
	case !l.Calling() || l.call.cancel != idle:
		return Output{}
	case retracted:
		return l.fail(Canceled)
	}
	l.call.cancel = asked
	return Output{Send: SendCancel}
}

// Abandon is Cancel for a caller that does not wait for the result.
func (l *Lock) Abandon(retracted bool) Output {
	l.call.abandoned = l.Calling()
	return l.Cancel(retracted)
}

// Withhold is for a conversion from a mode that was granted, but whose caller gets an error since the node's locks are in doubt.
func (l *Lock) Withhold(from Mode, wasDemoted bool) {
	if l.phase == Held && (wasDemoted || !Covers(l.used, from) || l.status&statusDemoted != 0) {
		l.demoted = true
	}
}
