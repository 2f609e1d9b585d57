package console

import (
	"encoding/hex"
	"net/url"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
)

// Limits of the lists of jobs.
const (
	maxRunningJobs = 50
	maxKilledJobs  = 10
	// killedJobsAge is long enough to show the last night's jobs in the morning.
	killedJobsAge = 24 * time.Hour
)

// Jobs has the running jobs, the oldest first, and the events of killed and lost ones, the newest first.
type Jobs struct {
	Running []Job   `json:"running"`
	Killed  []Event `json:"killed"`
	// MoreRunning and MoreKilled count those that are left out.
	MoreRunning int `json:"more_running"`
	MoreKilled  int `json:"more_killed"`
	// Unknown are the nodes that may run jobs which are not listed.
	Unknown []string `json:"unknown"`
}

// Job is a running job.
type Job struct {
	Lock    Hit    `json:"lock"`
	Node    string `json:"node"`
	Process string `json:"process"`
	SinceMs int64  `json:"since_ms"`
	// Note says why it may be doing no work.
	Note string `json:"note"`
}

// drawJobs lists the jobs of this server's state. best adds what only the master knows of them.
func (c *Config) drawJobs(best *gulmv1.StatusReply, events []*gulmv1.ClusterEvent, now time.Time) Jobs {
	running, killed := []Job{}, killedJobs(best, events, now)
	if c.Jobs != nil {
		running = runningJobs(c.Jobs(), best)
	}
	running = append(unfencedJobs(best, events), running...)
	return Jobs{
		Unknown: unknownNodes(best),
		Running: running[:min(len(running), maxRunningJobs)], MoreRunning: max(0, len(running)-maxRunningJobs),
		Killed: killed[:min(len(killed), maxKilledJobs)], MoreKilled: max(0, len(killed)-maxKilledJobs),
	}
}

func runningJobs(jobs []state.Job, best *gulmv1.StatusReply) []Job {
	finished, notes := map[uint64]bool{}, map[uint64]string{}
	for _, n := range best.GetNodes() {
		for _, s := range n.GetSessions() {
			finished[s.GetSession()], notes[s.GetSession()] = s.GetKeepers().GetHoldUntilMs() != 0, jobNote(n, s)
		}
	}
	out := []Job{}
	for _, j := range jobs {
		if finished[j.Session] {
			continue
		}
		out = append(out, Job{Lock: jobLock(j.Lockspace, j.Lock), Node: j.Node, Process: j.Process, SinceMs: j.Since, Note: notes[j.Session]})
	}
	return out
}

func jobLock(lockspace, name string) Hit {
	return Hit{lockspace, url.QueryEscape(lockspace), readable([]byte(name)), hex.EncodeToString([]byte(name))}
}

// unfencedJobs returns the jobs whose locks are retained for a failed node. Only their events still name them.
func unfencedJobs(best *gulmv1.StatusReply, events []*gulmv1.ClusterEvent) []Job {
	out := []Job{}
	for _, e := range events {
		if mayStillRun(best, e) {
			out = append(out, Job{Lock: jobLock(e.GetLockspace(), e.GetLock()), Node: e.GetNode(), Note: "its node has failed, but it may still be running"})
		}
	}
	return out
}

// mayStillRun reports whether an event is about a lost job of a node that has failed, and is not fenced yet.
func mayStillRun(best *gulmv1.StatusReply, e *gulmv1.ClusterEvent) bool {
	return e.GetKind() == state.JobLost.String() && e.GetBy() == "node_failed" && slices.ContainsFunc(best.GetNodes(), func(n *gulmv1.Node) bool {
		return n.GetName() == e.GetNode() && n.GetIncarnation() == e.GetIncarnation() && n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED
	})
}

func unknownNodes(best *gulmv1.StatusReply) []string {
	names := []string{}
	for _, n := range best.GetNodes() {
		if n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED || n.GetUnaccounted() {
			names = append(names, n.GetName())
		}
	}
	return names
}

func jobNote(n *gulmv1.Node, s *gulmv1.Session) string {
	switch {
	case n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED:
		return "its node has failed, so it may have ended"
	case s.GetStopped():
		return "stopped"
	case s.GetKeepers().GetCount() > 0:
		return "has exited, but its child processes keep the lock"
	}
	return ""
}

func killedJobs(best *gulmv1.StatusReply, events []*gulmv1.ClusterEvent, now time.Time) []Event {
	out := []Event{}
	for _, e := range slices.Backward(events) {
		ofJob := e.GetKind() == state.JobKilled.String() || e.GetKind() == state.JobLost.String()
		if ofJob && now.Sub(time.UnixMilli(e.GetStampMs())) < killedJobsAge && !mayStillRun(best, e) {
			out = append(out, Event{AtMs: e.GetStampMs(), Text: e.GetDescription()})
		}
	}
	return out
}
