package dlmmaster

import (
	"slices"

	"lock_gulmd/client"
)

// GFS2 puts an inode before its data, so a range has few large files. This file requests the ranges of a whole group at once for them, in
// one or two log entries. Each range stays a delegation of its own, so a recall never covers more than one.

const (
	// groupRanges is how many ranges a group has: 256 MiB with blocks of 4 KiB.
	groupRanges = 128
	// sparseLocks is the most that a sparse range has.
	sparseLocks = 128
	// maxGroups is in how many groups unused delegations are kept.
	maxGroups = 8
	// groupRepeat is after how many single grants a group is requested again.
	groupRepeat = 16
)

// group is what a Space remembers of the groups in which requests have waited for delegations last.
type group struct {
	number      uint32
	read, write streak
}

// streak counts the grants in a group that have followed that of another, sparse range.
type streak struct {
	last  *delegation
	count int
}

func (d *delegation) isSparse() bool { return len(d.locks) > 0 && len(d.locks) <= sparseLocks }

// isUnused reports whether it was requested ahead, and no lock has needed it.
func (d *delegation) isUnused() bool {
	return d.ahead && d.grants == 0 && len(d.locks) == 0 && len(d.parked) == 0 && d.phase == steady
}

// touchGroup makes a group the most recent one.
func (s *Space) touchGroup(number uint32) *group {
	g := &group{number: number}
	if i := slices.IndexFunc(s.groups, func(g *group) bool { return g.number == number }); i >= 0 {
		g = s.groups[i]
		s.groups = slices.Delete(s.groups, i, i+1)
	} else if len(s.groups) == maxGroups {
		s.returnUnused(s.groups[0].number)
		s.groups = s.groups[1:]
	}
	s.groups = append(s.groups, g)
	return g
}

// askAhead follows a grant for which a request has waited. The third one among sparse ranges requests the rest of the group in that mode,
// unless new files are so large that few more would fit.
func (s *Space) askAhead(d *delegation) {
	if !s.shares || s.room < maxGroups*groupRanges {
		return
	}
	g := s.touchGroup(d.number / groupRanges)
	run := &g.read
	if d.mode == client.EX {
		run = &g.write
	}
	last := run.last
	if run.last = d; last == nil || last == d || !last.isSparse() || max(last.number, d.number)-min(last.number, d.number) >= groupRanges/4 && d.mode == client.EX {
		return
	}
	if run.count++; run.count != 4 && run.count%groupRepeat != 2 {
		return
	}
	var noted [groupRanges]bool // first, as in reportLocks
	for i := range uint32(groupRanges) {
		number := g.number*groupRanges + i
		isFree := s.delegations[number] == nil && len(s.backlog.ranges[number]) == 0 // deferred releases would have to be sent first
		noted[i] = isFree && s.pauses[number].length <= firstPause && s.noteDelegation(firstDelegation, number, there)
	}
	for i := range uint32(groupRanges) {
		number := g.number*groupRanges + i
		switch other := s.delegations[number]; {
		case noted[i]:
			if other = s.requestDelegation(number, d.mode); other != nil {
				other.ahead, other.optional = true, true
			}
		case other != nil && other.mode < d.mode && other.isSteady() && len(s.backlog.ranges[number]) == 0:
			other.optional = true
			s.convertDelegation(other, d.mode, 0)
		}
	}
}

// returnUnused returns the unused delegations of a group. Another node that works there then pays one recall for all.
func (s *Space) returnUnused(group uint32) {
	for i := range uint32(groupRanges) {
		if d := s.delegations[group*groupRanges+i]; d != nil && d.isUnused() {
			d.wanted = true
			s.advance(d)
		}
	}
}
