package programs

import (
	"cmp"
	"math"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/proc"
)

// isStopped reports whether a process is stopped without which the session cannot end: the program, a process of a job, the caller of a
// coprocess, or what a finished program has left.
func (p *Programs) isStopped(r *Record) bool {
	needed := p.jobs.MayBeStopped(r.LoginID)
	p.mu.Lock()
	for _, k := range r.keepers {
		needed = append(needed, k.Process)
	}
	p.mu.Unlock()
	isStopped := func(other jobtree.Process) bool {
		return other.PID != r.PID && proc.Process{PID: other.PID, Started: other.Started}.IsStopped()
	}
	return r.process().IsStopped() || slices.ContainsFunc(needed, isStopped)
}

// Stalls kills the runs that have a lock and stay stopped before their command has started. Such a run has done no work, so a wrong kill
// costs only that one run.
type Stalls struct {
	Programs *Programs
	// since has the time since boot from which each run has been seen stalled, at every look.
	since map[*Record]time.Duration
}

// End looks at all runs, and returns the time after which the next one is due.
func (s *Stalls) End() (next time.Duration) {
	p, earlier := s.Programs, s.since
	s.since, next = map[*Record]time.Duration{}, math.MaxInt64
	now := p.kernel.Uptime()
	for _, r := range p.List() {
		if !r.Unstarted.Load() || !r.process().IsStopped() {
			continue
		}
		since := cmp.Or(earlier[r], now)
		if left := since + p.servers.Expiry() - now; left > 0 {
			s.since[r], next = since, min(next, left)
			continue
		}
		// It has nothing to clean up, and the SIGCONT that goes with SIGTERM could let its command start.
		p.giveOrder(r, p.GrantOf(r).Token, endOrder{Order: joblife.Order{Reason: joblife.StayedStopped, Phase: joblife.Killed}, At: since})
	}
	return next
}
