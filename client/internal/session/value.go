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
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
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
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if l.user() != l || l.holder != nil && !l.gulmHasValue() {
		return nil
	}
	return l.state.Value()
}

// SetValue sets what the next unlock or conversion that can write the value block writes to it.
func (l *Lock) SetValue(value []byte) {
	n := l.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if !l.isKept() {
		l.state.SetValue(value)
	}
}

// isKernels reports whether the lock is one of the kernel's, which keep the DLM's rules for flags and value blocks.
func (l *claim) isKernels() bool { return l.number >= FirstOwnNumber }

// valueFlag returns Value if a request with these flags that takes the lock to mode next, NL for an unlock, uses the value block
// without its caller's flag: because it may write what SetValue was given.
func (l *claim) valueFlag(next Mode, flags Flag) Flag {
	from := l.callerMode()
	switch {
	case l.holder != nil:
		return l.gulmValueFlag(next)
	case l.isKernels() || !l.state.Unwritten():
		return 0
	case writes(from, next) || mayWriteInstead(from, flags):
		return Value
	}
	return 0
}

// releaseFlag is valueFlag for Unlock and Weaken, which read nothing.
func (l *claim) releaseFlag(next Mode) Flag {
	if l.callerMode() < PW {
		return 0
	}
	return l.valueFlag(next, 0)
}

func writes(from, to Mode) bool { return lockstate.Writes(lockstate.Mode(from), lockstate.Mode(to)) }

// mayWriteInstead reports whether a conversion that would read the block writes it if it gets its alternative mode.
func mayWriteInstead(from Mode, flags Flag) bool {
	return from == PW && flags&(OrShared|OrDeferred) != 0
}

// toWrite returns what a request with these flags carries that takes the lock to mode next, NL for an unlock.
func (l *claim) toWrite(flags Flag, next Mode) (lockstate.Write, error) {
	w := l.state.ToWrite(uint32(flags))
	if limit := cmp.Or(l.space.valueLen, maxValueLen); len(w.Value) > limit {
		return w, gulmerr.New(ErrInvalid, "value has %d bytes, at most %d", len(w.Value), limit)
	}
	// The DLM writes whatever the caller's buffer has. For others, what was read may be outdated or not valid.
	if l.isKernels() || l.state.Unwritten() || !w.Stores() {
		return w, nil
	}
	switch from := l.callerMode(); {
	case writes(from, next):
		flags &^= Value
	case mayWriteInstead(from, flags):
		flags |= SpoilValue // the servers would write zeros
	}
	return lockstate.Write{Flags: uint32(flags)}, nil
}

// errValueDropped is the result of an unlock that has succeeded, but could not write what SetValue was given.
var errValueDropped = gulmerr.New(ErrInvalid, "unlocked without writing the value of SetValue, which needs mode PW or EX")

// dropsValue reports whether an unlock with these flags loses a value, and its caller has had no error that explains that.
func (l *claim) dropsValue(flags Flag) bool {
	return l.state.Unwritten() && l.callerMode() < PW && flags&SpoilValue == 0 && !l.state.Demoted() && l.holder == nil && !l.isKernels()
}
