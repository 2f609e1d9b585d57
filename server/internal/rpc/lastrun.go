package rpc

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// runEnd returns what the log gets of a finished run. It is never a reason to reject a logout.
func (e *Edge) runEnd(x *member.Session, run *gulmv1.FinishedRun) (end state.RunEnd) {
	if run == nil {
		return end
	}
	e.cfg.Machine.View(func(s *state.State) {
		end.Kept = s.Level() >= state.LastRunLevel && (run.GetTimed() || run.GetScheduled() || s.RunsService(x))
	})
	if !end.Kept {
		return end
	}
	const century = 100 * 365 * 24 * time.Hour // keeps sums from overflowing
	end.Detail, end.Scheduled = text.Clip(run.GetDetail(), state.MaxRunDetail), run.GetScheduled()
	end.Duration = min(max(run.GetDurationMs(), 1), century.Milliseconds())
	if outcome := small[state.Outcome](run.GetOutcome()); outcome <= state.OutcomeStopped {
		end.Outcome = outcome
	}
	return end
}

// LastRuns returns the jobs that have a last run, without their holders. It also answers without a master.
func (e *Edge) LastRuns() (jobs []*gulmv1.JobInfo) {
	var runs []state.LastRun
	e.cfg.Machine.View(func(s *state.State) { runs = s.LastRuns() })
	for _, r := range runs {
		jobs = append(jobs, &gulmv1.JobInfo{Lockspace: r.Lockspace, Name: r.Lock, LastRun: &gulmv1.LastRun{
			Node: r.Node, StartedMs: r.Started, DurationMs: r.Duration, Outcome: gulmv1.JobOutcome(r.Outcome), Detail: r.Detail,
			LastSuccessMs: r.LastSuccess, Failures: r.Failures,
		}})
	}
	return jobs
}

// Jobs returns the jobs with their last runs, holders and waiters.
func (e *Edge) Jobs(_ context.Context, req *gulmv1.JobsRequest) (*gulmv1.JobsReply, error) {
	if _, err := e.term(); err != nil {
		return nil, err
	}
	byName := map[state.JobName]*gulmv1.JobInfo{}
	for _, j := range e.LastRuns() {
		byName[state.JobName{Lockspace: j.GetLockspace(), Lock: j.GetName()}] = j
	}
	for _, r := range diagnosis.FoldJobs(e.JobLocks(time.Now().UnixMilli())).Resources {
		name := state.NameOfJob(r.GetLockspace(), string(r.GetName()))
		j := cmp.Or(byName[name], &gulmv1.JobInfo{Lockspace: name.Lockspace, Name: name.Lock})
		byName[name] = j
		for _, l := range r.GetLocks() {
			switch diagnosis.StateOfJob(l, nil) {
			case diagnosis.JobRunning:
				j.Running = append(j.Running, l.GetNode())
			case diagnosis.JobRetained:
				j.Retained = append(j.Retained, l.GetNode())
			case diagnosis.JobWaiting:
				j.Waiting = append(j.Waiting, l.GetNode())
			case diagnosis.JobFinished:
				j.MinHold = true
			}
		}
	}
	maps.DeleteFunc(byName, func(name state.JobName, _ *gulmv1.JobInfo) bool {
		return req.GetName() != "" && name.Lock != req.GetName()
	})
	return &gulmv1.JobsReply{Jobs: slices.SortedFunc(maps.Values(byName), func(a, b *gulmv1.JobInfo) int {
		return cmp.Or(cmp.Compare(a.GetLockspace(), b.GetLockspace()), cmp.Compare(a.GetName(), b.GetName()))
	})}, nil
}
