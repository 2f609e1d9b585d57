package lockstate

import (
	"fmt"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Mode is the mode of a lock, with the numbers of the protocol.
type Mode uint8

// The modes, from the weakest to the strongest. Neither of CW and PR covers the other.
const (
	NL = Mode(gulmv1.Mode_MODE_NL)
	CR = Mode(gulmv1.Mode_MODE_CR)
	CW = Mode(gulmv1.Mode_MODE_CW)
	PR = Mode(gulmv1.Mode_MODE_PR)
	PW = Mode(gulmv1.Mode_MODE_PW)
	EX = Mode(gulmv1.Mode_MODE_EX)
)

// Meet returns the strongest mode that both a and b cover.
func Meet(a, b Mode) Mode {
	if (a == CW && b == PR) || (a == PR && b == CW) {
		return CR
	}
	return min(a, b)
}

// Join returns the weakest mode that covers both a and b.
func Join(a, b Mode) Mode {
	if (a == CW && b == PR) || (a == PR && b == CW) {
		return PW
	}
	return max(a, b)
}

// Covers reports whether mode a allows all that b does.
func Covers(a, b Mode) bool { return Join(a, b) == a }

// modeNames is indexed by Mode.
var modeNames = [...]string{"NL", "CR", "CW", "PR", "PW", "EX"}

// String returns the mode's two letters.
func (m Mode) String() string {
	if int(m) < len(modeNames) {
		return modeNames[m]
	}
	return fmt.Sprintf("Mode(%d)", uint8(m))
}

// Valid reports whether m is one of the six modes.
func (m Mode) Valid() bool { return int(m) < len(modeNames) }

// conflicting has, for each mode, the modes that others cannot hold at the same time.
var conflicting = [...][]Mode{
	CR: {EX}, CW: {PR, PW, EX}, PR: {CW, PW, EX}, PW: {CW, PR, PW, EX}, EX: {CR, CW, PR, PW, EX},
}

// Conflicts reports whether two locks on a resource cannot be held in these modes.
func (m Mode) Conflicts(o Mode) bool { return m.Valid() && slices.Contains(conflicting[m], o) }
