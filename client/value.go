package client

import (
	"slices"
	"strings"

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
		return l.status &^ ValueNotValid // a Gulm reads blocks unasked, also for programs that use none
	}
	return l.status | l.valueStatus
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
	return slices.Clone(l.value)
}

// SetValue sets what the next Convert or Unlock with Value writes to the value block, if it
// writes. By default that is what the method Value returns. Shorter values are padded with
// zeros. If the value is longer than the lockspace's blocks, Convert and Unlock return
// ErrInvalid. value is copied.
func (l *Lock) SetValue(value []byte) {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if !l.isKept() {
		l.ownExtras().toWrite = append([]byte{}, value...)
	}
}

// valueToSend returns the value for a request with these flags, nil without Value.
func (l *claim) valueToSend(flags Flag) ([]byte, error) {
	if flags&Value == 0 {
		return nil, nil
	}
	value := l.toWrite
	if value == nil {
		value = l.value
	}
	limit := maxValueLen
	if l.space.valueLen != 0 {
		limit = l.space.valueLen
	}
	if len(value) > limit {
		return nil, gulmerr.New(ErrInvalid, "value has %d bytes, at most %d", len(value), limit)
	}
	return slices.Clone(value), nil
}

// storeWritten updates the value if the conversion c, which is granted now, has written it.
func (l *claim) storeWritten(c *call, granted Mode) {
	writes := l.mode == EX || l.mode == PW && granted < EX
	if writes && !c.isLock() && c.flags&(Value|SpoilValue) == Value {
		x := l.ownExtras()
		x.value, x.toWrite = slices.Clone(c.req.msg.GetValue()), nil
	}
}

// readGrant takes the status and the value block of the newest grant.
func (l *claim) readGrant(status uint32, value []byte) {
	l.status = Status(status)
	if len(value) == 0 {
		return
	}
	l.ownExtras().value = slices.Clone(value)
	l.space.valueLen = len(value)
	l.blank = l.holder != nil && !slices.ContainsFunc(value, func(b byte) bool { return b != 0 })
	if l.holder != nil && l.status&ValueNotValid != 0 {
		clear(l.value) // as in GULM
	}
}
