package lockstate

import gulmv1 "lock_gulmd/proto/gulm/v1"

// Phase is the part of its life that a lock is in.
type Phase uint8

const (
	Requested Phase = iota // the first request has no final answer
	Held
	Unused // the node's cache holds it, and no caller
	Gone
)

// Status has the bits of gulmv1.Status.
type Status uint8

const (
	statusDemoted  = Status(gulmv1.Status_STATUS_DEMOTED)
	statusNotValid = Status(gulmv1.Status_STATUS_VALNOTVALID)
)

// Lock is the state of one lock. The zero value is a lock that is about to be requested. A node may have millions, so it takes 32 bytes.
type Lock struct {
	// token and status are those of the newest grant.
	token uint64
	// block is nil until the value block is used.
	block  *block
	status Status
	phase  Phase
	// mode is what the servers hold once they have all requests before the present call. It is NL unless the lock is Held or Unused.
	mode Mode
	// used is the caller's mode, NL unless the lock is Held. mode covers it, and exceeds it only with a cache.
	used Mode
	// demoted: the lock is Held, a conversion that failed for its caller has cost it its mode, and none has succeeded since.
	demoted bool
	// call is zero unless a request is without a final answer.
	call call
}

// Phase returns the lock's phase.
func (l *Lock) Phase() Phase { return l.phase }

// Mode returns the node's mode, apart from a conversion in progress.
func (l *Lock) Mode() Mode { return l.mode }

// Used returns the caller's mode, apart from a conversion in progress.
func (l *Lock) Used() Mode { return l.used }

// Relied returns the mode that the caller has, however a conversion in progress ends.
func (l *Lock) Relied() Mode {
	if l.Calling() {
		return l.call.least(l.used)
	}
	return l.used
}

// Demoted reports whether the caller must not rely on the mode of its last successful call: a failed conversion has cost that mode, or an
// abandoned one may have.
func (l *Lock) Demoted() bool { return l.demoted || l.call.abandoned && l.Relied() != l.used }

// Token returns the fencing token of the newest grant.
func (l *Lock) Token() uint64 { return l.token }

// Status returns the status of the newest grant.
func (l *Lock) Status() Status { return l.status }

// End ends the lock and its call. No later input changes it. Token, status and value stay readable.
func (l *Lock) End() {
	l.phase, l.mode, l.used, l.demoted, l.call = Gone, NL, NL, false, call{}
}

// Unlock ends the call of a held lock, which must be abandoned if there is one. End or Keep follows. It returns what is left of a write.
func (l *Lock) Unlock(w Write) Write {
	allowed := l.allowed(w)
	if l.Calling() {
		if l.used = l.Relied(); allowed.Flags != 0 && l.used < PW { // another writer may have come between
			allowed = Write{Flags: uint32(gulmv1.Flag_FLAG_IVVALBLK)}
		}
	}
	l.call, l.demoted = call{}, false
	return allowed
}

// Weaken lowers the caller's mode without a call, and returns what is left of a write. The node keeps its mode until Lower. ok is false, and
// nothing changes, unless the caller's mode covers the new one.
func (l *Lock) Weaken(mode Mode, w Write) (allowed Write, ok bool) {
	if !Covers(l.used, mode) {
		return Write{}, false
	}
	if w = l.allowed(w); w.Stores() {
		l.wrote(w.Value)
	}
	l.used, l.demoted = mode, false
	return w, true
}

// Lower is for a conversion to a covered mode that is sent without a call.
func (l *Lock) Lower(mode Mode) {
	l.mode = Meet(l.mode, mode)
	l.used = Meet(l.used, mode)
}

// Confirm takes the token from the reply to a request without a call.
func (l *Lock) Confirm(token uint64) {
	if l.phase != Gone {
		l.token = max(l.token, token)
	}
}

// Keep leaves an unlocked lock to the cache.
func (l *Lock) Keep() { l.phase, l.used = Unused, NL }

// Pass gives an unlocked lock to the next caller, in a mode that the node's covers.
func (l *Lock) Pass(mode Mode) { l.phase, l.used, l.block = Held, Meet(l.mode, mode), nil }

// Adopt begins a lock that the node holds without a grant to this process. It takes over value, which may be nil.
func (l *Lock) Adopt(mode Mode, value []byte) {
	*l = Lock{phase: Held, mode: mode, used: mode}
	if value != nil {
		l.ownBlock().value = value
	}
}
