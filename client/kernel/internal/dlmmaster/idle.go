package dlmmaster

import (
	"cmp"
	"slices"
)

// From level 3 on, a delegation with locks is returned only for a conflict. This file bounds those without locks.

// isIdle reports whether a delegation can be returned at no cost.
func (s *Space) isIdle(d *delegation) bool {
	return len(d.locks) == 0 && len(d.parked) == 0 && d.isSteady() && len(s.backlog.ranges[d.number]) == 0
}

// trimIdle returns the idle delegations after a pause, except so many that were used last.
func (s *Space) trimIdle(keep int) {
	if keep = min(keep, maxDelegations); !s.shares || len(s.delegations) <= keep {
		return
	}
	if s.trims {
		s.keepIdle = min(s.keepIdle, keep)
		return
	}
	s.trims, s.keepIdle = true, keep
	s.after(repeatPause/2, func() {
		var idle []*delegation
		for _, d := range s.delegations {
			if s.isIdle(d) {
				idle = append(idle, d)
			}
		}
		slices.SortFunc(idle, func(a, b *delegation) int {
			return cmp.Or(cmp.Compare(a.used, b.used), cmp.Compare(a.number, b.number))
		})
		isRunning := len(s.surplus) > 0
		if s.trims, s.surplus = false, idle[:max(0, len(idle)-s.keepIdle)]; !isRunning {
			s.returnSurplus(nil)
		}
	})
}

// returnSurplus returns a portion of s.surplus once the last one before it is gone, as for other releases that no one waits for.
func (s *Space) returnSurplus(last *delegation) {
	if last == nil || !last.busy {
		n := min(portion, len(s.surplus))
		for _, d := range s.surplus[:n] {
			if s.isIdle(d) {
				last, d.wanted = d, true
				s.advance(d)
			}
		}
		s.surplus = s.surplus[n:]
	}
	if len(s.surplus) > 0 {
		s.after(portionPause, func() { s.returnSurplus(last) })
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
