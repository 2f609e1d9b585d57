package jobs

import (
	"fmt"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/names"
)

// linePatience is how long SIGTERM waits for the line on the job's standard error. Whoever waits for the job is to find that.
const linePatience = 250 * time.Millisecond

// Why has the words for each reason.
var Why = map[joblife.Reason]string{
	joblife.LeaseExpiring: "its lease is expiring because no lock server answers",
	joblife.SessionOver:   "its session is over",
	joblife.Unsupervised:  "no node daemon is left to supervise its lease",
	joblife.LockLost:      "its lock is lost",
	joblife.MaxTimeOver:   "it has exceeded its maximum run time",
	joblife.ShuttingDown:  "the machine shuts down",
	joblife.RecordDamaged: "its record is damaged",
	joblife.ByOperator:    "an operator has ended it",
	joblife.StayedStopped: "it has the lock, but stays stopped before its command has started",
	joblife.StopTimedOut:  "it has not stopped in time",
}

// Kill is the end of a job that is about to begin.
type Kill struct {
	Reason joblife.Reason
	// Causes are the claims for which the job is ended, and Processes those that it has.
	Causes    []Claim
	Processes []jobtree.Process
	// IsRepetition: another job with the same command has been announced.
	IsRepetition bool
}

// announce does what must precede a signal: the exit of a job closes its standard error and begins its minimum hold. report must
// follow the signal. The caller holds j.mu until then, so that no session ends before.
func (t *Table) announce(j *job, do joblife.Actions, causes []*claim, s jobtree.Survey) (report func()) {
	if do.Announce == 0 || len(causes) == 0 {
		return func() {}
	}
	kill, root := Kill{Reason: do.Announce, Processes: s.Processes()}, j.tree.Root
	t.mu.Lock()
	for _, c := range causes {
		kill.Causes = append(kill.Causes, c.Claim)
	}
	if s.Has(root) || len(s.Members) == 0 { // its standard error comes first
		kill.Processes = slices.Insert(slices.DeleteFunc(kill.Processes, func(p jobtree.Process) bool { return p == root }), 0, root)
		if kill.IsRepetition = t.told[root] != nil && t.told[root] != j; !kill.IsRepetition {
			t.told[root] = j
		}
	}
	t.mu.Unlock()
	t.mark(kill)
	var line <-chan struct{}
	if !kill.IsRepetition {
		line = t.tell(kill, do.Signal)
	}
	report = t.Announce(kill)
	if line != nil && do.Signal != joblife.KillAll {
		select {
		case <-line:
		case <-time.After(linePatience):
		}
	}
	return report
}

// mark tells the gulm_tool of a job that it is being ended, and keeps daemon and guard from both sending SIGTERM.
func (t *Table) mark(kill Kill) {
	if t.isGuard {
		kill.Reason = joblife.Unsupervised
	}
	for _, c := range kill.Causes {
		for _, login := range c.Logins {
			if err := proc.SetMark(t.RunDir, login, kill.Reason); err != nil {
				t.Log.Warn("kill of a job is not marked: it may be signalled twice", "pid", kill.Processes[0].PID, "err", err)
			}
		}
	}
}

// isJobWarnedByOther is joblife.Look.IsWarnedByOther.
func (t *Table) isJobWarnedByOther(j *job) bool {
	t.mu.Lock()
	isAnnounced := j.life.Reason != 0
	t.mu.Unlock()
	return !isAnnounced && slices.ContainsFunc(t.claimsOf(j), func(c *claim) bool { return t.isWarnedByOther(c.Logins) })
}

func (t *Table) isWarnedByOther(logins []string) bool {
	mark := proc.MarkOf(t.RunDir, logins[0])
	return mark != 0 && t.isGuard != (mark == joblife.Unsupervised)
}

// tell begins to write the reason to the job's standard error. The result is that of proc.NoticeSender.Send.
func (t *Table) tell(kill Kill, signal joblife.Signal) <-chan struct{} {
	c, who, verb, why := &kill.Causes[0], "gulm_noded", "killing", Why[kill.Reason]
	if t.isGuard {
		who, why = guardName, "its lease is expiring, and gulm_noded has not ended it"
	}
	if signal == joblife.TermCommand {
		verb = "stopping"
	}
	what := fmt.Sprint("process ", c.Owner.PID)
	if len(c.Lock) > 0 {
		what = fmt.Sprintf("the job under lock %s in lockspace %q", names.QuoteJob(string(c.Lock)), c.Lockspace)
	}
	to := proc.NoticeTarget{Processes: kill.Processes, Stream: c.Stderr, UID: c.UID}
	return t.noticeSender().Send(to, fmt.Sprintf("%s: %s %s: %s", who, verb, what, why), func(err error) {
		t.Log.Warn("killed job gets no message on its standard error", "pid", kill.Processes[0].PID, "err", err)
	})
}

// noticeSender returns the same one for the kills that happen together.
func (t *Table) noticeSender() *proc.NoticeSender {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.noticesAt) > time.Second {
		t.notices, t.noticesAt = proc.NewNoticeSender(), time.Now()
	}
	return t.notices
}
