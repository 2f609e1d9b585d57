package programs

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/host"
)

// sessionsPerQuery is the limit of NodesRequest.tokens_of.
const sessionsPerQuery = 256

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
	if r.process().IsStopped() || slices.ContainsFunc(needed, isStopped) {
		return true
	}
	return r.Job != 0 && hasStoppedParent(r) && p.isBeforeExec(r)
}

// hasStoppedParent reports whether the program is the child of a "gulm_tool run" that is stopped. It cannot start its command then.
func hasStoppedParent(r *Record) bool {
	own, err := host.Process(r.PID)
	if err != nil || own.Start != r.Started {
		return false
	}
	parent, err := proc.Find(own.Parent, r.UID)
	return err == nil && parent.IsStopped() && parent.Binary() != "" && parent.Binary() == r.process().Binary()
}

// isBeforeExec reports whether a program has promised to do no work before it executes a command, and has not done that yet. It shows
// both by a lock on its family file that the exec releases. After an error the command counts as started.
func (p *Programs) isBeforeExec(r *Record) bool {
	is, _ := jobs.IsLocked(p.dir, r.LoginID, jobs.ExecByte)
	return is
}

// Stalls kills the runs that have a lock and stay stopped before their command has started. Such a run enforces neither its wait nor
// its maximum run time, and collects every slot that becomes free. It has done no work, so a wrong kill costs only that one run.
type Stalls struct {
	Programs *Programs
	// Tokens asks the master which sessions hold a lock. The daemon cannot see that itself: a stopped program does not attach again
	// after a failover.
	Tokens func(ctx context.Context, sessions []uint64) (map[uint64]uint64, error)

	// since has the time since boot from which each run has been seen stalled, at every look.
	since map[*Record]time.Duration
}

// End takes the result of Inspect. It returns the time after which the next run is due.
func (s *Stalls) End(ctx context.Context, stopped []uint64) (next time.Duration) {
	p, earlier := s.Programs, s.since
	s.since, next = map[*Record]time.Duration{}, math.MaxInt64
	for r, token := range s.stalled(ctx, stopped) {
		now := p.kernel.Uptime()
		since, seen := earlier[r]
		if !seen {
			since = now
		}
		if left := since + p.servers.Expiry() - now; left > 0 {
			s.since[r], next = since, min(next, left)
		} else if p.isStopped(r) && p.isBeforeExec(r) { // the answer may have taken long
			// It has nothing to clean up, and the SIGCONT that goes with SIGTERM could let its command start.
			p.giveOrder(r, token, endOrder{Order: joblife.Order{Reason: joblife.StayedStopped, Phase: joblife.Killed}, At: since})
		}
	}
	return next
}

// stalled returns those of the stopped sessions that have a lock and no command, with their tokens. Without an answer there are none.
func (s *Stalls) stalled(ctx context.Context, stopped []uint64) map[*Record]uint64 {
	if len(stopped) == 0 {
		return nil
	}
	p, unstarted := s.Programs, map[uint64]*Record{}
	for _, r := range p.List() {
		if session := p.Session(r); session != 0 && slices.Contains(stopped, session) && p.isBeforeExec(r) {
			unstarted[session] = r
		}
	}
	stalled := map[*Record]uint64{}
	for part := range slices.Chunk(slices.Sorted(maps.Keys(unstarted)), sessionsPerQuery) {
		tokens, err := s.Tokens(ctx, part)
		if err != nil {
			return nil
		}
		for _, session := range part {
			if token := tokens[session]; token != 0 {
				stalled[unstarted[session]] = token
			}
		}
	}
	return stalled
}
