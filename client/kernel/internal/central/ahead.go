package central

import (
	"slices"

	"lock_gulmd/client/kernel/internal/rangestate"
)

// GFS2 puts an inode before its data, so a range has few large files. This file requests the ranges of a whole group at once for them, in
// one or two log entries. Each range stays a delegation of its own, so a recall never covers more than one.

const (
	// groupRanges is how many ranges a group has: 256 MiB with blocks of 4 KiB.
	groupRanges = 128
	// maxGroups is in how many groups unused delegations are kept.
	maxGroups = 8
	// maxPrefetched is the room that the servers must have for them.
	maxPrefetched = maxGroups * groupRanges
	// A group is requested when a streak reaches firstBurst. Its ranges may be refused, or be recalled later, so
	// that is repeated at secondBurst, and every groupRepeat grants after the first time.
	firstBurst, secondBurst, groupRepeat = 2, 4, 16
)

// prefetchHost is what a prefetcher needs of its Space.
type prefetchHost interface {
	delegationAt(number uint32) *delegation
	hasDeferred(number uint32) bool
	step(d *delegation, e rangestate.Event) rangestate.Actions
	drive(d *delegation, e rangestate.Event)
	requestDelegation(d *delegation, mode rangestate.Mode)
}

// prefetcher requests delegations before locks need them, and returns those that stay unused.
type prefetcher struct {
	// groups has at most maxGroups, the most recent one last.
	groups []*group
}

// group is one in which requests have recently waited for delegations.
type group struct {
	number      uint32
	read, write streak
}

// streak counts the grants in a group that have followed that of another range, which is still held.
type streak struct {
	last  *delegation
	count int
}

// isUnused reports whether it was requested ahead, and no lock has needed it.
func (d *delegation) isUnused() bool {
	hasServed := d.grants > 0 || len(d.locks) > 0
	isNeeded := len(d.parked) > 0 || d.state.IsChanging() || d.state.Phase() == rangestate.Yielding
	return d.prefetched && !hasServed && !isNeeded
}

// extend counts a grant, and reports whether to request its group.
func (r *streak) extend(d *delegation) bool {
	last := r.last
	r.last = d
	if last == nil || last == d || last.state.IsGivenUp() {
		return false
	}
	r.count++
	isRepeat := r.count == secondBurst || r.count%groupRepeat == firstBurst
	return r.count == firstBurst || isRepeat
}

// granted follows a grant. The third one for which a request has waited requests the rest of the
// group in that mode.
func (p *prefetcher) granted(host prefetchHost, d *delegation) {
	if len(d.parked) == 0 {
		return
	}
	g := p.touch(host, d.number/groupRanges)
	run := &g.read
	if d.state.Mode() == rangestate.Exclusive {
		run = &g.write
	}
	if run.extend(d) {
		requestGroup(host, g.number, d.state.Mode())
	}
}

// recalled precedes a recall. Another node that works in a group pays one recall for all its unused delegations.
func (p *prefetcher) recalled(host prefetchHost, d *delegation) {
	if d.isUnused() {
		returnUnused(host, d.number/groupRanges)
	}
}

// touch makes a group the most recent one.
func (p *prefetcher) touch(host prefetchHost, number uint32) *group {
	g := &group{number: number}
	if i := slices.IndexFunc(p.groups, func(g *group) bool { return g.number == number }); i >= 0 {
		g = p.groups[i]
		p.groups = slices.Delete(p.groups, i, i+1)
	} else if len(p.groups) == maxGroups {
		returnUnused(host, p.groups[0].number)
		p.groups = p.groups[1:]
	}
	p.groups = append(p.groups, g)
	return g
}

// requestGroup requests or converts the delegations of a group. All notes come first, as in reportLocks.
func requestGroup(host prefetchHost, group uint32, mode rangestate.Mode) {
	var fresh, weaker []*delegation
	for i := range uint32(groupRanges) {
		number := group*groupRanges + i
		switch d := host.delegationAt(number); {
		case host.hasDeferred(number):
		case d != nil:
			if d.state.Mode() < mode {
				weaker = append(weaker, d)
			}
		default:
			d = newDelegation(number)
			d.prefetched = true
			host.step(d, rangestate.RequestAhead)
			fresh = append(fresh, d)
		}
	}
	for _, d := range weaker {
		host.step(d, rangestate.UpgradeAhead)
	}
	for _, d := range fresh {
		host.requestDelegation(d, mode)
	}
}

// returnUnused returns the unused delegations of a group.
func returnUnused(host prefetchHost, group uint32) {
	for i := range uint32(groupRanges) {
		if d := host.delegationAt(group*groupRanges + i); d != nil && d.isUnused() {
			host.drive(d, rangestate.Evict)
		}
	}
}
