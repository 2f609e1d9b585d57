//go:build e2e

package rangestate_test

import (
	"slices"

	"lock_gulmd/client/kernel/internal/rangestate"
)

// The violations.
const (
	twoHolders   = "incompatible locks are held"
	wrongValue   = "a valid value block is not the newest"
	grantedEarly = "a lock that the failed node could hold is granted"
	stuck        = "a request waits for nothing"
	needlessNo   = "a try is refused for a delegation alone"
	invalidState = "a delegation is in a state that the table does not have"
)

// tellGrant gives the kernel its lock. In NL a value block may be outdated without delegations, too.
func (r *run) tellGrant(n, i uint8, v value) {
	k := &r.nodes[n].kernel[i]
	k.held, k.want, k.try = k.want, none, false
	if k.held >= pr && (v == older || v == blank && r.written[k.name]) {
		r.broken = wrongValue
	}
}

// checkRefusal demands another lock that holds or wants a conflicting mode, or waits in the same queue.
func (r *run) checkRefusal(n, i uint8) {
	others := r.servers
	try := others.locks[n][i]
	others.locks[n][i] = claim{}
	if !others.any(func(c claim) bool { return c.name == try.name && (conflict(c.held, try.want) || c.want != none) }) {
		r.broken = needlessNo
	}
}

// believed returns the locks of the kernels that count as running.
func (r *run) believed() (locks [nodes][numbers]claim) {
	if locks[1] = r.nodes[1].kernel; !r.released {
		locks[0] = r.nodes[0].kernel
	}
	return locks
}

// check is called after each step.
func (r *run) check() {
	for n := range r.nodes {
		if !r.nodes[n].daemon.state.IsValid() {
			r.broken = invalidState
		}
	}
	locks := r.believed()
	all := [...]claim{locks[0][0], locks[0][1], locks[1][0], locks[1][1]}
	var isHeld [maxNames]bool
	for i, a := range all {
		isHeld[a.name] = isHeld[a.name] || a.held != none
		if slices.ContainsFunc(all[:i], func(b claim) bool { return a.name == b.name && conflict(a.held, b.held) }) {
			r.broken = twoHolders
		}
	}
	for name := range uint8(len(r.inodes)) {
		r.inherited[name] = r.inherited[name] && r.servers.exists(name)
		r.written[name] = r.written[name] && (isHeld[name] || r.inherited[name])
	}
	if r.failed && (!r.fenced || !r.stopped) {
		for _, k := range locks[1] {
			if conflict(k.held, r.couldHold(k.name)) {
				r.broken = grantedEarly
			}
		}
	}
	if r.isIdle() && r.isStuck(&locks) {
		r.broken = stuck
	}
}

// couldHold returns the strongest mode that the failed node has, or that its daemon may go on to grant.
func (r *run) couldHold(name uint8) (most mode) {
	for _, k := range r.nodes[0].kernel {
		if k.name == name {
			most = max(most, k.held)
		}
	}
	if r.grantsLocally(0, name, pr) {
		most = max(most, r.nodes[0].daemon.delegation())
	}
	return most
}

// isIdle reports whether nothing more happens without a new call or fault.
func (r *run) isIdle() bool {
	for n := range r.nodes {
		if r.isAlive(uint8(n)) && len(r.cacheSteps(nil, uint8(n), false)) > 0 {
			return false
		}
		if o := &r.nodes[n]; !o.requests.isEmpty() || !o.replies.isEmpty() || (o.daemon.learning || o.daemon.state.Phase() == rangestate.Yielding) && r.isAlive(uint8(n)) {
			return false
		}
	}
	return r.failed == r.released
}

func (r *run) isAlive(n uint8) bool { return n != 0 || !r.failed }

// isStuck reports whether a try or an unlock waits, or a name has requests of which none conflicts with a holder.
func (r *run) isStuck(locks *[nodes][numbers]claim) bool {
	var waits, opposed [maxNames]bool
	for n := range uint8(nodes) {
		for i, k := range locks[n] {
			if k.try || r.isAlive(n) && r.nodes[n].unlocking[i] {
				return true
			}
			waits[k.name] = waits[k.name] || k.want != none
			opposed[k.name] = opposed[k.name] || isOpposed(locks, n, uint8(i))
		}
	}
	return waits != opposed
}
