package session

import (
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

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
func (l *Lock) Status() Status { return Status(l.use.Status()) }

// Value returns a copy of the resource's value block as this lock has read or written it last, nil if it has done neither.
func (l *Lock) Value() []byte { return l.use.Value() }

// SetValue sets what the next unlock or conversion that can write the value block writes to it.
func (l *Lock) SetValue(value []byte) { l.use.SetValue(value) }
