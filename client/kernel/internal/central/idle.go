package central

import (
	"maps"
	"slices"
	"time"

	"lock_gulmd/client/kernel/internal/rangestate"
)

// A delegation with locks is returned only for a conflict. This file bounds those without locks.

// trimHost is what a trimmer needs of its Space.
type trimHost interface {
	allDelegations() []*delegation
	hasDeferred(number uint32) bool
	drive(d *delegation, e rangestate.Event)
	after(pause time.Duration, f func())
}

// trimmer returns idle delegations.
type trimmer struct {
	// isTimed: a timer puts the idle delegations beyond keep into surplus, from which they are returned.
	isTimed bool
	keep    int
	surplus []*delegation
}

func (g *delegating) allDelegations() []*delegation {
	return slices.Collect(maps.Values(g.delegations))
}

// isIdle reports whether a delegation can be returned at no cost.
func (d *delegation) isIdle(host trimHost) bool {
	hasLocks := len(d.locks) > 0 || len(d.parked) > 0 || host.hasDeferred(d.number)
	return !hasLocks && d.state.IsSteady()
}

// trimIdle returns the idle delegations after a pause, except so many that were used last.
func (s *Space) trimIdle(keep int) {
	keep = min(keep, maxDelegations)
	if s.knowsRoom && len(s.delegations) > keep {
		s.trimmer.schedule(s, keep)
	}
}

func (t *trimmer) schedule(host trimHost, keep int) {
	if t.isTimed {
		t.keep = min(t.keep, keep)
		return
	}
	t.isTimed, t.keep = true, keep
	host.after(repeatPause/2, func() {
		idle := slices.DeleteFunc(host.allDelegations(), func(d *delegation) bool { return !d.isIdle(host) })
		slices.SortFunc(idle, compareUse)
		isRunning := len(t.surplus) > 0
		t.isTimed = false
		t.surplus = idle[:max(0, len(idle)-t.keep)]
		if !isRunning {
			t.returnSurplus(host, nil)
		}
	})
}

// returnSurplus returns a portion once the last one before it is gone, as for other releases that no one waits for.
func (t *trimmer) returnSurplus(host trimHost, last *delegation) {
	if last == nil || !last.state.IsBusy() {
		n := min(portion, len(t.surplus))
		for _, d := range t.surplus[:n] {
			if d.isIdle(host) {
				last = d
				host.drive(d, rangestate.Evict)
			}
		}
		t.surplus = t.surplus[n:]
	}
	if len(t.surplus) > 0 {
		host.after(portionPause, func() { t.returnSurplus(host, last) })
	}
}

// Shed is for servers with too many locks: idle delegations are returned, and no allowance is relied on. It may wait as Usage does.
func (m *Master) Shed() {
	for _, s := range m.allSpaces() {
		s.mu.Lock()
		if !s.isOver() {
			s.shed()
		}
		s.mu.Unlock()
	}
}

func (s *Space) shed() {
	s.allowance = 0
	s.trimIdle(0)
}
