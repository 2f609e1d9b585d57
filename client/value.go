package client

import (
	"cmp"
	"strings"

	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// maxValueLen is the greatest length of value blocks, bytes.
const maxValueLen = 255

// Status says more about a grant.
type Status uint32

const (
	// Demoted: the lock lost its mode while it waited to be converted, as DemoteOnDeadlock
	// allows. What it protects may have changed.
	Demoted = Status(gulmv1.Status_STATUS_DEMOTED)
	// ValueNotValid: a holder lost PW or EX before it could write the value block, or it used
	// SpoilValue, or the lock servers may have lost a write. Value is what they have from before.
	ValueNotValid = Status(gulmv1.Status_STATUS_VALNOTVALID)
	// OtherMode: the mode is not the requested one, as OrShared or OrDeferred allows. Mode
	// returns the granted one.
	OtherMode = Status(gulmv1.Status_STATUS_ALTMODE)
)

// String returns the bits as lower-case words, or "none".
func (s Status) String() string {
	var words []string
	for _, bit := range [...]struct {
		bit  Status
		word string
	}{{Demoted, "demoted"}, {ValueNotValid, "value not valid"}, {OtherMode, "other mode"}} {
		if s&bit.bit != 0 {
			words = append(words, bit.word)
		}
	}
	if len(words) == 0 {
		return "none"
	}
	return strings.Join(words, ", ")
}

// Status returns the status of the newest grant. It has Demoted, too, after a conversion that
// failed when the lock had lost its mode already.
func (l *Lock) Status() Status {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.user() != l {
		return 0
	}
	if l.blank && !l.gulmHasValue() {
		return Status(l.state.Status()) &^ ValueNotValid // a Gulm reads blocks unasked, also for programs that use none
	}
	return Status(l.state.Status())
}

// Value returns a copy of the resource's value block as this lock has read or written it last,
// nil if it has done neither. With the flag Value a grant reads the block, except when a
// conversion writes it: from EX, or from PW to PW or a weaker mode.
func (l *Lock) Value() []byte {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.user() != l || l.holder != nil && !l.gulmHasValue() {
		return nil
	}
	return l.state.Value()
}

// SetValue sets what the next Convert or Unlock with Value writes to the value block, if it
// writes. By default that is what the method Value returns. Shorter values are padded with
// zeros. If the value is longer than the lockspace's blocks, Convert and Unlock return
// ErrInvalid. value is copied.
//
// Config.Log gets a warning if Unlock without Value drops the value, or if Value writes zeros because
// the block was neither read nor set.
func (l *Lock) SetValue(value []byte) {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if !l.isKept() {
		l.state.SetValue(value)
	}
}

// toWrite returns what a request with these flags carries that takes the lock to mode next, NL for an unlock.
func (l *claim) toWrite(flags Flag, next Mode) (lockstate.Write, error) {
	w := l.state.ToWrite(uint32(flags))
	if limit := cmp.Or(l.space.valueLen, maxValueLen); len(w.Value) > limit {
		return w, gulmerr.New(ErrInvalid, "value has %d bytes, at most %d", len(w.Value), limit)
	}
	if w.Value == nil && w.Stores() && lockstate.Writes(l.state.Used(), lockstate.Mode(next)) {
		l.warn(trapZeros)
	}
	return w, nil
}
