package session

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
	Demoted       = Status(gulmv1.Status_STATUS_DEMOTED)
	ValueNotValid = Status(gulmv1.Status_STATUS_VALNOTVALID)
	OtherMode     = Status(gulmv1.Status_STATUS_ALTMODE)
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

// Status returns the status of the newest grant.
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

// Value returns a copy of the resource's value block as this lock has read or written it last, nil if it has done neither.
func (l *Lock) Value() []byte {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.user() != l || l.holder != nil && !l.gulmHasValue() {
		return nil
	}
	return l.state.Value()
}

// SetValue sets what the next Convert or Unlock with Value writes to the value block, if it writes.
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
	// The DLM writes whatever the caller's buffer has, so the kernel's locks keep that rule.
	if isKernels := l.number >= FirstOwnNumber; w.Value == nil && w.Stores() && !isKernels {
		w.Flags = uint32(withoutZeros(flags, l.callerMode(), next))
	}
	return w, nil
}

// withoutZeros returns the flags for a lock that has neither read nor set its value block. The servers would pad the missing value
// with zeros.
func withoutZeros(flags Flag, from, to Mode) Flag {
	switch {
	case lockstate.Writes(lockstate.Mode(from), lockstate.Mode(to)):
		return flags &^ Value
	case from == PW && flags&(OrShared|OrDeferred) != 0:
		return flags | SpoilValue // a grant of EX still reads the block, and only the other mode would write it
	}
	return flags
}
