package lock

// Mode is how much a lock claims. The numbers are the DLM's and stand in the
// log.
type Mode uint8

// The six modes, from weak to strong; CW and PR are not ordered between each
// other. GFS calls NL Unlocked, PR Shared, CW Deferred and EX Exclusive.
const (
	NL Mode = iota // null: interest without a claim
	CR             // concurrent read
	CW             // concurrent write
	PR             // protected read
	PW             // protected write
	EX             // exclusive

	modes = 6
)

// modeNames are the DLM's names.
var modeNames = [modes]string{"NL", "CR", "CW", "PR", "PW", "EX"}

// String returns the DLM's name of the mode.
func (m Mode) String() string {
	if m >= modes {
		return "??"
	}
	return modeNames[m]
}

// modeSet has bit 1<<m for each mode m in it.
type modeSet uint8

func (s modeSet) has(m Mode) bool { return s&(1<<m) != 0 }

// conflicts holds, for each mode, the modes that it cannot be held beside: the
// DLM's compatibility matrix, which is symmetric.
var conflicts = [modes]modeSet{
	NL: 0,
	CR: 1 << EX,
	CW: 1<<PR | 1<<PW | 1<<EX,
	PR: 1<<CW | 1<<PW | 1<<EX,
	PW: 1<<CW | 1<<PR | 1<<PW | 1<<EX,
	EX: 1<<CR | 1<<CW | 1<<PR | 1<<PW | 1<<EX,
}

// ConflictsWith reports whether two locks cannot be held beside each other.
func (m Mode) ConflictsWith(other Mode) bool { return m < modes && conflicts[m].has(other) }

// claimsMore reports whether a mode conflicts with more than another one. A lock that
// goes to a mode that does not is never blocked.
func claimsMore(m, than Mode) bool { return conflicts[m]&^conflicts[than] != 0 }

// covers reports whether a holder that was asked to give way to the modes in `asked` need
// not be asked for `mode`: an equal or stronger one was among them. PR is no stronger than
// CW: giving way to one is not giving way to the other.
func covers(asked modeSet, mode Mode) bool {
	asked &^= 1<<mode - 1
	if mode == CW {
		asked &^= 1 << PR
	}
	return asked != 0
}
