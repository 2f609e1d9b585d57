package state

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/slab"
)

const (
	// LastRunLevel is the level from which the state has the last run of each job.
	LastRunLevel = 7
	// MaxLastRuns bounds the last runs of all users, and MaxLastRunShare those of one runShare.
	MaxLastRuns, MaxLastRunShare = 5000, 500
	// MaxRunDetail bounds RunEnd.Detail, in bytes.
	MaxRunDetail = 200
	// SettledRun is for how many milliseconds a service must run to count as started.
	SettledRun = 60_000
	// servicesLockspace has the services that announce nothing, by the convention of the manual and the alert rules.
	servicesLockspace = "services"
)

// Outcome says how a run has ended. The numbers stand in the log.
type Outcome uint8

// The values, as in gulm.v1.JobOutcome.
const (
	OutcomeUnknown Outcome = iota
	OutcomeSucceeded
	OutcomeFailed
	OutcomeStopped
)

// RunEnd is the end of the run under a session's lock.
type RunEnd struct {
	// Kept is false if and only if all fields are zero.
	Kept    bool
	Outcome Outcome
	Detail  string
	// Duration is in milliseconds, 0 if it is not known.
	Duration int64
	// Scheduled: it had a minimum hold.
	Scheduled bool
}

// Fields lists the end.
func (e *RunEnd) Fields(c *record.Coder) {
	record.Bool(c, 1, &e.Kept)
	record.Uint(c, 2, &e.Outcome)
	record.String(c, 3, &e.Detail)
	record.Int(c, 4, &e.Duration)
	record.Bool(c, 5, &e.Scheduled)
}

// JobName names a job with all its slots. Both parts are valid UTF-8.
type JobName struct{ Lockspace, Lock string }

// NameOfJob returns the name of the job that a lock belongs to.
func NameOfJob(lockspace, name string) JobName {
	job, _ := names.SlotOf(name)
	return JobName{strings.ToValidUTF8(lockspace, "\uFFFD"), strings.ToValidUTF8(job, "\uFFFD")}
}

// runShare has the last runs that can displace each other. A program that takes many locks in a loop has another than the
// scheduled jobs and services of its user, which are Regular.
type runShare struct {
	User    string
	Regular bool
}

// LastRun is the newest run of a job that has ended. Moments are the masters' unix milliseconds.
type LastRun struct {
	JobName
	// runShare is that of the job's first run, so that no other user can move it into a full one.
	runShare
	RunEnd
	Node    string
	Started int64
	// Service is as for State.IsService.
	Service bool
	// LastSuccess is when the newest successful run ended, 0 for never. Failures have followed it, or a settled run of a service.
	LastSuccess int64
	Failures    uint64
	// FailedStarts is how many runs of a service in a row have ended before SettledRun, without a success or a request to stop.
	FailedStarts uint64
}

// OrderedKey implements slab.Member.
func (r LastRun) OrderedKey() JobName { return r.JobName }

// Ended returns when the run ended, or its start if that is not known.
func (r LastRun) Ended() int64 { return r.Started + r.Duration }

// Fields lists the run.
func (r *LastRun) Fields(c *record.Coder) {
	record.String(c, 1, &r.Lockspace)
	record.String(c, 2, &r.Lock)
	record.String(c, 3, &r.User)
	record.Bool(c, 4, &r.Regular)
	record.Nested(c, 5, &r.RunEnd)
	record.String(c, 6, &r.Node)
	record.Int(c, 7, &r.Started)
	record.Bool(c, 8, &r.Service)
	record.Int(c, 9, &r.LastSuccess)
	record.Uint(c, 10, &r.Failures)
	record.Uint(c, 11, &r.FailedStarts)
}

// lastRuns has the last run of each job. The zero value is empty.
type lastRuns struct {
	// shares has the runs in the order of their ends.
	shares map[runShare]*slab.Ordered[JobName, LastRun]
	// shareOf is nil in a clone.
	shareOf map[JobName]runShare
}

func (l *lastRuns) clone() lastRuns {
	shares := maps.Clone(l.shares)
	for _, share := range slices.SortedFunc(maps.Keys(shares), compareShares) {
		shares[share] = new(shares[share].Clone())
	}
	return lastRuns{shares: shares}
}

func (l *lastRuns) get(name JobName) (LastRun, bool) {
	if share, known := l.shareOf[name]; known {
		return *l.shares[share].Get(name), true
	}
	return LastRun{}, false
}

// put makes a run the newest of its share. At a limit, a new job displaces the oldest of that share, or is not kept if there is none.
func (l *lastRuns) put(r LastRun) {
	runs := cmp.Or(l.shares[r.runShare], &slab.Ordered[JobName, LastRun]{})
	if !runs.Remove(r.JobName) && (runs.Count() >= MaxLastRunShare || len(l.shareOf) >= MaxLastRuns) {
		if runs.Count() == 0 {
			return
		}
		for oldest := range runs.All {
			delete(l.shareOf, oldest.JobName)
			runs.Remove(oldest.JobName)
			break
		}
	}
	if l.shares == nil {
		l.shares, l.shareOf = map[runShare]*slab.Ordered[JobName, LastRun]{}, map[JobName]runShare{}
	}
	runs.Add(r)
	l.shares[r.runShare], l.shareOf[r.JobName] = runs, r.runShare
}

func (l *lastRuns) restore(all []LastRun) error {
	for _, r := range all {
		if _, known := l.shareOf[r.JobName]; known || r.Lockspace == "" {
			return errors.New("the last run of a job is repeated, or has no lockspace")
		}
		l.put(r)
	}
	return nil
}

// LastRuns returns a copy of the last runs of all jobs, in an order that depends only on the log.
func (s *State) LastRuns() (all []LastRun) {
	for _, user := range slices.SortedFunc(maps.Keys(s.runs.shares), compareShares) {
		for r := range s.runs.shares[user].All {
			all = append(all, *r)
		}
	}
	return all
}

func compareShares(a, b runShare) int {
	if a.User != b.User || a.Regular == b.Regular {
		return cmp.Compare(a.User, b.User)
	}
	if a.Regular {
		return -1
	}
	return 1
}

// IsService reports whether a session's job is meant to run all the time. An unlimited wait is no sign of that: a backup may have one.
// lockspace is that of its lock.
func (s *State) IsService(session uint64, lockspace string) bool {
	return s.locks.IsElected(lock.Session(session)) || lockspace == servicesLockspace
}

// RunsService is IsService for the job that a session has, if any.
func (s *State) RunsService(x *member.Session) bool {
	j, holds := s.jobOf(x)
	return holds && s.IsService(x.Number, j.Lockspace)
}

// noteRun records the end of a session's run while that still has its lock, so no node can report a job that it has not run.
func (s *State) noteRun(x *member.Session, end RunEnd) {
	if !end.Kept || s.Level() < LastRunLevel {
		return
	}
	j, holds := s.jobOf(x)
	if !holds {
		return
	}
	name := NameOfJob(j.Lockspace, j.Lock)
	r, known := s.runs.get(name)
	r.Service = s.IsService(x.Number, j.Lockspace)
	if !known {
		r.JobName, r.runShare = name, runShare{x.Program.User, end.Scheduled || r.Service}
	}
	if r.Node == x.Node && r.Started == j.Since && r.Duration == 0 && r.Failures > 0 { // it was lost, but its node has returned
		r.Failures--
	}
	end.Detail = strings.ToValidUTF8(end.Detail[:min(len(end.Detail), MaxRunDetail)], "")
	if end.Outcome == OutcomeStopped && !r.Service {
		end.Outcome = OutcomeFailed
	}
	r.RunEnd, r.Node, r.Started = end, x.Node, j.Since
	r.count()
	s.runs.put(r)
}

// count adds the run to the counts of its job.
func (r *LastRun) count() {
	switch {
	case !r.Service, r.Outcome == OutcomeSucceeded, r.Outcome == OutcomeStopped:
		r.FailedStarts = 0
	case r.Duration >= SettledRun:
		r.Failures, r.FailedStarts = 0, 0
	case r.Duration > 0:
		r.FailedStarts++
	}
	switch r.Outcome {
	case OutcomeSucceeded:
		r.LastSuccess, r.Failures = r.Ended(), 0
	case OutcomeFailed:
		r.Failures++
	}
}

// noteLostRun records a run that its node cannot report. The state does not know its terms, so it must be a service or have run before.
func (s *State) noteLostRun(x *member.Session, j *Job, why string) {
	last, known := s.runs.get(NameOfJob(j.Lockspace, j.Lock))
	s.noteRun(x, RunEnd{Kept: known || s.IsService(x.Number, j.Lockspace), Outcome: OutcomeFailed, Detail: why, Scheduled: last.Scheduled})
}
