package codec

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/retained"
)

// randomOther makes a request one of those that are about more than one lock: queries, drops,
// mounts, and what a session does with all it has.
func randomOther(rng *rand.Rand, r *state.Request) {
	r.Flags = 0
	switch n := rng.IntN(33); {
	case n < 6:
		r.Op, r.Lock, r.Mode = state.OpQuery, 0, []lock.Mode{lock.PR, lock.EX}[rng.IntN(2)]
	case n < 8:
		r.Op, r.Name, r.Mode, r.Node = state.OpDrop, nil, lock.NL, []byte(fmt.Sprint("node", rng.IntN(8)))
	case n < 12:
		r.Op, r.Name, r.Mode = state.OpWithdraw, []byte([]string{"\x00", "file", "\xff"}[rng.IntN(3)]), lock.NL
	case n < 17:
		r.Op, r.Name, r.Mode, r.Journals, r.JID = state.Op(int(state.OpMount)+rng.IntN(5)), nil, 0, 5, uint32(rng.IntN(5))
		r.Lockspace = 2
	case n < 19:
		r.Op, r.Flags, r.Value = state.OpConvert, lock.ValBlk, fmt.Appendf(nil, "value %d", rng.IntN(50))
	case n < 21:
		r.Op, r.WaitOptions = state.OpLock, lock.WaitOptions{Owner: uint64(rng.IntN(3)), Timeout: 900}
		r.Flags = lock.Timeout | []lock.Flags{0, lock.Persistent, lock.NoDlckWt, lock.NoOrder}[rng.IntN(4)]
	case n < 22:
		r.Op = state.OpCancel
	case n < 23:
		r.Op, r.Lock = state.OpPurge, 0
	case n < 29:
		r.Op = state.OpConvert
	case n < 32:
		r.Op, r.Name, r.Mode, r.Lockspace = state.OpEnterView, nil, lock.NL, 1
	default:
		r.Op, r.Lockspace, r.Flags = state.OpLeave, uint32(1+rng.IntN(2)), state.LeaveForce*lock.Flags(rng.IntN(2))
	}
}

// TestRandomState_hasAll: the states that snapshots are tried with have everything
// that a snapshot can have of locks.
func TestRandomState_hasAll(t *testing.T) {
	seen := map[string]int{}
	note := func(what string, is bool) {
		if is {
			seen[what]++
		} else {
			seen[what] += 0
		}
	}
	for seed := range uint64(40) {
		s := randomState(seed, 600)
		s.Locks().Walk(func(r *lock.ResourceState) bool {
			note("value", r.Value != nil)
			for _, l := range r.Locks {
				note("owner", l.Owner != 0)
				note("timeout", l.Timeout != 0)
				note("retained", l.Entry != 0)
			}
			return true
		})
		for f := range s.Locks().Ranges().Walk() {
			note("flock", f.Flock)
			for _, r := range f.Ranges {
				note("retained ranges", r.Owner.Entry != 0)
			}
		}
		note("ended", len(s.Locks().Ended()) > 0)
		for _, e := range s.Retained().All() {
			note("orphans", e.Until == retained.Adoption)
			note("withdrawn", e.Until&retained.Drop != 0)
			note("failed", e.Until&retained.Fence != 0)
			note("waits for a journal", e.Until&retained.Journal != 0)
		}
		for _, x := range s.Image().Sessions {
			for _, k := range x.Kept {
				note("holders in a reply", len(k.Holders) > 0)
			}
		}
		note("journals", len(s.Image().Journals) > 0)
		note("views", len(s.Image().Views) > 0)
	}
	for what, n := range seen {
		if n < 5 {
			t.Errorf("%s: %d times", what, n)
		}
	}
	t.Log(seen)
}
