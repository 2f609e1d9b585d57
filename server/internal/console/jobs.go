package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
)

const (
	// killedJobsAge is long enough to show the last night's jobs in the morning.
	killedJobsAge = 24 * time.Hour
	// maxRowHolders is how many holders a row names. The panel has all.
	maxRowHolders = 3
)

// Jobs has the jobs and services.
type Jobs struct {
	// Locks are those that a job holds or waits for: first those with trouble, last the mere minimum holds, and otherwise the oldest.
	Locks []JobLock `json:"locks"`
	// Running, Stopped, Waiting and MayRun count jobs. The last may still be running, on a node that has failed or is silent.
	Running int `json:"running"`
	Stopped int `json:"stopped"`
	Waiting int `json:"waiting"`
	MayRun  int `json:"may_run"`
	// LastRuns are those that have failed, and then the others, each the newest first.
	LastRuns []LastRun `json:"last_runs"`
	// Killed are the jobs that were killed or have lost their locks, the newest first.
	Killed []Ending `json:"killed"`
	// KilledFromMs is the time before which the events of jobs may have been dropped, 0 if none were.
	KilledFromMs int64 `json:"killed_from_ms"`
	// Unknown names the nodes that may run jobs which are not listed, in words.
	Unknown string `json:"unknown"`

	folded diagnosis.Folded
}

// JobLock is the lock of a job or service, with all its slots.
type JobLock struct {
	Name
	// Holders are the first of Held, those with trouble first.
	Holders []Claim `json:"holders"`
	Held    int     `json:"held"`
	// Waiting jobs and Standbys add up to its queue.
	Waiting  int `json:"waiting"`
	Standbys int `json:"standbys"`

	oldest  int64
	trouble bool
	// active: not all its jobs have finished.
	active bool
}

// Ending is the event of a job that was killed or has lost its lock. Its Name is empty if the event has none.
type Ending struct {
	Name
	Node string `json:"node"`
	AtMs int64  `json:"at_ms"`
	Text string `json:"text"`
}

// LastRun is the newest run of a job that has ended; see gulmv1.LastRun.
type LastRun struct {
	Name
	Node          string `json:"node"`
	StartedMs     int64  `json:"started_ms"`
	DurationMs    int64  `json:"duration_ms"`
	Result        string `json:"result"`
	Failed        bool   `json:"failed"`
	LastSuccessMs int64  `json:"last_success_ms"`
	Failures      uint64 `json:"failures"`
}

func drawLastRuns(jobs []*gulmv1.JobInfo) []LastRun {
	out := []LastRun{}
	for _, j := range jobs {
		r := j.GetLastRun()
		out = append(out, LastRun{
			Name: newName(j.GetLockspace(), j.GetName()), Node: r.GetNode(), StartedMs: r.GetStartedMs(), DurationMs: r.GetDurationMs(),
			Result: diagnosis.ResultOf(r), Failed: r.GetOutcome() == gulmv1.JobOutcome_JOB_OUTCOME_FAILED,
			LastSuccessMs: r.GetLastSuccessMs(), Failures: r.GetFailures(),
		})
	}
	slices.SortStableFunc(out, func(a, b LastRun) int {
		return cmp.Or(trueFirst(a.Failed, b.Failed), cmp.Compare(b.StartedMs, a.StartedMs))
	})
	return out
}

func (s *scene) drawJobs(resources []*gulmv1.Resource, events []*gulmv1.ClusterEvent) Jobs {
	out := Jobs{Locks: []JobLock{}, Killed: s.endings(events, killedJobsAge), KilledFromMs: jobEventsFrom(events), folded: diagnosis.FoldJobs(resources)}
	for _, r := range out.folded.Resources {
		row := JobLock{Name: nameOf(r, nil), Holders: []Claim{}, oldest: s.now}
		for _, l := range r.GetLocks() {
			doing := diagnosis.StateOfJob(l, s.sessions[l.GetSession()])
			row.active = row.active || doing != diagnosis.JobFinished
			switch {
			case doing == diagnosis.JobWaiting:
				out.Waiting++
				row.wait(l)
				continue
			case doing == diagnosis.JobFinished: // it has a row, since its hold makes other runs skip
			case doing == diagnosis.JobRetained || diagnosis.IsSilent(s.nodes[l.GetNode()]):
				out.MayRun++
			case s.sessions[l.GetSession()].GetStopped():
				out.Stopped++
			default:
				out.Running++
			}
			row.hold(s.jobClaim(out.folded, l))
		}
		slices.SortStableFunc(row.Holders, func(a, b Claim) int { return trueFirst(a.Trouble, b.Trouble) })
		row.Holders = row.Holders[:min(row.Held, maxRowHolders)]
		out.Locks = append(out.Locks, row)
	}
	slices.SortFunc(out.Locks, func(a, b JobLock) int {
		return cmp.Or(trueFirst(a.trouble, b.trouble), trueFirst(a.active, b.active), cmp.Compare(a.oldest, b.oldest), a.compare(b.Name))
	})

	var unknown []string
	for _, n := range s.best.GetNodes() {
		if hasUnknownWork(n) {
			unknown = append(unknown, n.GetName())
		}
	}
	out.Unknown = few(unknown)
	return out
}

func (j *JobLock) wait(l *gulmv1.Lock) {
	if isStandby(l) {
		j.Standbys++
	} else {
		j.Waiting++
	}
}

func (j *JobLock) hold(c Claim) {
	j.Holders, j.Held = append(j.Holders, c), j.Held+1
	j.oldest, j.trouble = min(j.oldest, c.SinceMs), j.trouble || c.Trouble
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

func isStandby(l *gulmv1.Lock) bool { return l.GetOwner() == names.StandbyOwner }

// jobClaim describes one job.
func (s *scene) jobClaim(folded diagnosis.Folded, l *gulmv1.Lock) Claim {
	session := s.sessions[l.GetSession()]
	c := s.claim(l.GetNode(), l.GetSession(), l.GetLock(), l.GetAgeMs())
	c.Value, c.Slots = l.GetAnnounced(), folded.Slots(l)
	switch doing := diagnosis.StateOfJob(l, session); {
	case doing == diagnosis.JobWaiting && isStandby(l):
		c.Doing = "stands by"
	case doing == diagnosis.JobWaiting:
		c.Doing = "waits"
	case doing == diagnosis.JobFinished:
		c.Doing, c.Note = "has finished", "its minimum hold keeps the lock"
	case doing == diagnosis.JobRetained:
		c.Doing, c.Note, c.Trouble = "may still run", "the lock waits for "+l.GetHeldFor(), true
	case diagnosis.IsSilent(s.nodes[l.GetNode()]):
		c.Doing, c.Note, c.Trouble = "may still run", "its node is silent", true
	case session.GetStopped():
		c.Doing, c.Note, c.Trouble = "is stopped", "this process, or one that it has started", true
	case session.GetKeepers().GetCount() > 0:
		c.Doing, c.Note, c.Trouble = "has exited", "its child processes keep the lock", true
	case isStandby(l) || c.Value != "":
		c.Doing = "leads"
	default:
		c.Doing = "runs"
	}
	return c
}

// endingVerbs has the kinds of the events of jobs.
var endingVerbs = map[string]string{state.JobKilled.String(): "was killed", state.JobLost.String(): "lost its lock"}

// jobEventsFrom returns Jobs.KilledFromMs. The state has one limit for the events of jobs, and one for all.
func jobEventsFrom(events []*gulmv1.ClusterEvent) int64 {
	ofJobs := slices.DeleteFunc(slices.Clone(events), func(e *gulmv1.ClusterEvent) bool { return endingVerbs[e.GetKind()] == "" })
	switch {
	case len(ofJobs) >= state.MaxJobEvents:
		return ofJobs[0].GetStampMs()
	case len(events) >= state.MaxEvents:
		return events[0].GetStampMs()
	}
	return 0
}

// endings returns the jobs that were killed or lost within a time, the newest first. A job that may still run has not ended.
func (s *scene) endings(events []*gulmv1.ClusterEvent, within time.Duration) []Ending {
	out := []Ending{}
	for _, e := range slices.Backward(events) {
		verb := endingVerbs[e.GetKind()]
		if verb == "" || s.now-e.GetStampMs() >= within.Milliseconds() || s.mayStillRun(e) {
			continue
		}
		if e.GetBy() == state.ByOperator { // it may have exited by itself, or have had only its minimum hold
			verb = "was ended"
		}
		x := Ending{Node: e.GetNode(), AtMs: e.GetStampMs(), Text: strings.TrimSuffix(verb+": "+e.GetText(), ": ")}
		if e.GetLock() != "" {
			x.Name = newName(e.GetLockspace(), e.GetLock())
		}
		out = append(out, x)
	}
	return out
}

// mayStillRun reports whether an event is about a lost job of a node that has failed, and is not fenced yet.
func (s *scene) mayStillRun(e *gulmv1.ClusterEvent) bool {
	n := s.nodes[e.GetNode()]
	unfenced := n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED && n.GetIncarnation() == e.GetIncarnation()
	return unfenced && e.GetKind() == state.JobLost.String() && e.GetBy() == "node_failed"
}
