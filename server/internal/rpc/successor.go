package rpc

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// This file chooses who gets the lock of a job that is about to be ended.

const (
	// beatPatience is how long a node has for a heartbeat that the master has asked for, and beatPeriod how often the master looks.
	beatPatience = 2 * time.Second
	beatPeriod   = 10 * time.Millisecond
)

// contender is a job that has a lock, or waits for it.
type contender struct {
	lock.JobRequest
	node string
	// beats is the session whose heartbeats stand for it: that of its node daemon, or else its own.
	beats uint64
}

// contenders returns the jobs among the holders of a lock, and then those in its queue.
func contenders(s *state.State, lockspace uint32, name string) (all []contender) {
	for _, r := range s.Locks().RequestsFor(lockspace, []byte(name)) {
		if x, _ := s.Members().Session(uint64(r.Session)); x.Job != member.JobWaitUnknown && !x.Expired {
			all = append(all, contender{r, x.Node, cmp.Or(x.Program.Daemon, x.Number)})
		}
	}
	return all
}

// answering asks sessions for a heartbeat, and returns the reports of those that send one in time. A node that was switched off
// looks like any other until it expires.
func (e *Edge) answering(ctx context.Context, t *master.Term, sessions []uint64) map[uint64]master.SessionReport {
	ctx, cancel := context.WithTimeout(ctx, beatPatience)
	defer cancel()
	sessions = slices.Compact(slices.Sorted(slices.Values(sessions)))
	asked, reports := time.Now(), map[uint64]master.SessionReport{}
	for _, session := range sessions {
		e.cfg.Hub.AskForBeat(session)
	}
	for len(reports) < len(sessions) && timing.Sleep(ctx, beatPeriod) {
		for _, session := range sessions {
			if report := t.Expiry.LastReport(session); !report.At.Before(asked) {
				reports[session] = report
			}
		}
	}
	return reports
}

// whyUnfit says why a job could not run under its lock from now on, "" if it can. reports are those of answering.
func (c *contender) whyUnfit(reports map[uint64]master.SessionReport) string {
	switch report, answers := reports[c.beats]; {
	case !answers:
		return "does not answer"
	case report.Drained:
		return "is drained"
	case slices.Contains(report.Stopped, uint64(c.Session)), slices.Contains(report.Ending, uint64(c.Session)):
		return "has a job that is stopped or being ended"
	}
	return ""
}

// putFirst makes the job of a node the next one to get the lock of a holder.
func (e *Edge) putFirst(ctx context.Context, t *master.Term, h *jobHolder, node string) error {
	var queue []contender
	e.cfg.Machine.View(func(s *state.State) { queue = contenders(s, h.lockspace, h.lock) })
	queue = slices.DeleteFunc(queue, func(c contender) bool { return c.Token != 0 })
	place := slices.IndexFunc(queue, func(c contender) bool { return c.node == node })
	if place < 0 {
		return gulmerr.New(gulmerr.ErrWrongState, "no job on node %.64q waits for the lock, so it stays on node %s", node, h.GetNode())
	}
	next := queue[place]
	if why := next.whyUnfit(e.answering(ctx, t, []uint64{next.beats})); why != "" {
		return gulmerr.New(gulmerr.ErrWrongState, "node %s %s, so the lock stays on node %s", node, why, h.GetNode())
	}
	var before []lock.JobRequest
	for _, c := range queue[:place] {
		before = append(before, c.JobRequest)
	}
	return askAgain(ctx, t, before)
}

// askAgain denies waiting jobs with the reason for which they start over in a new session. Only the log can decide between that and
// their grant: a node daemon cannot know whether one is on its way to a program.
func askAgain(ctx context.Context, t *master.Term, waiting []lock.JobRequest) error {
	for _, r := range waiting {
		// A refusal means that the wait is over, or the term, which the caller's next step notices.
		if _, err := t.Do(ctx, state.Deny{Term: t.Number, Session: uint64(r.Session), Lock: r.ID, Reason: reason.NoSession}); err != nil {
			return err
		}
	}
	return nil
}
