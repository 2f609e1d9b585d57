package client

import (
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Status says more about a grant.
type Status uint32

const (
	// Demoted: the lock lost its mode while it waited to be converted, as DemoteOnDeadlock
	// allows. What it protects may have changed.
	Demoted Status = Status(gulmv1.Status_STATUS_DEMOTED)
	// ValueNotValid: a holder lost PW or EX before it could write the value block, or it used
	// SpoilValue, or the lock servers may have lost a write. Value is what they have from before.
	ValueNotValid Status = Status(gulmv1.Status_STATUS_VALNOTVALID)
	// OtherMode: the mode is not the requested one, as OrShared or OrDeferred allows. Mode
	// returns the granted one.
	OtherMode Status = Status(gulmv1.Status_STATUS_ALTMODE)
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
func (l *Lock) Status() Status { return Status(l.use.Status()) }

// Value returns a copy of the resource's value block as this lock has read or written it last,
// nil if it has done neither. With the flag Value a grant reads the block, except for a
// conversion that could write it: from EX, or from PW to PW or a weaker mode.
func (l *Lock) Value() []byte { return l.use.Value() }

// SetValue sets the value block. The next Unlock, Weaken or conversion of the lock in PW or EX writes it, except a conversion
// from PW to EX. No flag is needed, and nothing is written without SetValue. Shorter values are padded with zeros. value is copied.
//
// If the value is longer than the lockspace's blocks, that call returns ErrInvalid. It needs to know the length for that, from
// JoinOptions.ValueLen or a block that was read. Otherwise Unlock and Weaken take effect without the value, and log a warning.
func (l *Lock) SetValue(value []byte) { l.use.SetValue(value) }
