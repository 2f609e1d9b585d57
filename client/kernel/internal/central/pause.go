package central

import "lock_gulmd/client/kernel/internal/rangestate"

// pauseLength is how many requests in a range go to the servers after a conflict.
const pauseLength = 4

// pauses keeps a node from requesting a delegation again right after a conflict. Its keys are ranges.
type pauses map[uint32]pause

type pause struct {
	// left is how many more requests go to the servers.
	left int
	// leastMode is the weakest mode in which the next delegation is requested.
	leastMode rangestate.Mode
}

// skip counts a request in a range without a delegation, and reports whether it goes to the servers.
func (all pauses) skip(number uint32) bool {
	p := all[number]
	if p.left == 0 {
		return false
	}
	p.left--
	all[number] = p
	return true
}

// begin follows a conflict.
func (all pauses) begin(d *delegation) {
	if len(all) >= maxDelegations {
		clear(all)
	}
	left := pauseLength
	isRefusedReader := d.state.Phase() == rangestate.Absent && d.requested == rangestate.Shared
	if isRefusedReader { // one request makes the holder share
		left = 1
	}
	all[d.number] = pause{left: max(left, len(d.parked))} // those that have waited must not ask again
}

// preferExclusive follows a refused conversion. Another shared delegation could cover locks that prevent it again.
func (all pauses) preferExclusive(number uint32) {
	if p, ok := all[number]; ok {
		p.leastMode = rangestate.Exclusive
		all[number] = p
	}
}
