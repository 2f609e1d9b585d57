package lockstate

import gulmv1 "lock_gulmd/proto/gulm/v1"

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
