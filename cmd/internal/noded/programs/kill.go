package programs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
)

const (
	// KillTimeout bounds the end of a killed program, and stopPeriod is how often that is checked.
	KillTimeout = 5 * time.Second
	stopPeriod  = 50 * time.Millisecond
	// ExitPatience is how long a restart waits for kills. It is short, since no heartbeat is sent until the next process repeats them.
	ExitPatience = time.Second
)

// ending says why the job of a session was ended.
type ending struct {
	// Reason is the first one that was announced, 0 for none.
	Reason joblife.Reason `json:"reason,omitempty"`
}

func (p *Programs) endingOf(r *Record) ending {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Ending
}

// endsHold has the reasons for which a job with a lease loses its minimum hold, so that another host can repeat it.
var endsHold = []joblife.Reason{joblife.LeaseExpiring, joblife.SessionOver, joblife.Unsupervised, joblife.LockLost}

// noteKill is jobs.Config.Announce.
func (p *Programs) noteKill(kill jobs.Kill) (report func()) {
	changed, reports := p.noteKillInMemory(kill)
	return func() { // a program may have a thousand records, which must not delay its signal
		for r := range changed {
			if err := p.update(r, func() {}); err != nil {
				p.Log.Warn("kill of a job is not recorded: after a restart it would keep its minimum hold", "process", r, "err", err)
			}
		}
		if !kill.IsRepetition {
			for _, job := range reports {
				p.report(job)
			}
		}
	}
}

func (p *Programs) noteKillInMemory(kill jobs.Kill) (changed map[*Record]bool, reports []killedJob) {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed = map[*Record]bool{}
	dropsHolds := false
	for _, c := range kill.Causes {
		dropsHold := c.IsLeased() && slices.Contains(endsHold, kill.Reason)
		dropsHolds = dropsHolds || dropsHold
		for _, login := range c.Logins {
			if r := p.byID[login]; r != nil {
				r.Ending.Reason, changed[r] = cmp.Or(r.Ending.Reason, kill.Reason), true
				if dropsHold {
					r.Hold = minHold{}
				}
			}
		}
		process := fmt.Sprintf("application[%d]", c.Owner.PID)
		if r := p.byID[c.Logins[0]]; r != nil {
			if r.Request.Unit != "" && kill.Reason == joblife.StopTimedOut { // the unit is not killed, and its stop continues
				continue
			}
			process = r.String()
		}
		reports = append(reports, killedJob{Key: c.ID, Lockspace: string(c.Lockspace), Lock: string(c.Lock), Process: process, Reason: kill.Reason})
	}
	for _, r := range p.byID {
		runsInside := r.Hold.For != 0 && !r.LoggedOut && slices.Contains(kill.Processes, r.process().InJob())
		if dropsHolds && runsInside {
			r.Hold, changed[r] = minHold{}, true
		}
	}
	return changed, reports
}

// report tells the log and the servers.
func (p *Programs) report(j killedJob) {
	p.Log.Error("job is killed", "reason", jobs.Why[j.Reason], "lockspace", j.Lockspace, "resource", j.Lock, "process", j.Process)
	if j.Reason == joblife.StopTimedOut { // it follows another report
		j.Key += " timed out"
	}
	if j.Reason != joblife.ByOperator { // the master has recorded that before its order
		p.killed.report(j)
	}
}

// reportGuardsKill does for a finished job that the guard has ended what noteKill does for the daemon's own kills.
func (p *Programs) reportGuardsKill(r *Record) {
	if p.endingOf(r).Reason != 0 || proc.MarkOf(p.dir, r.LoginID) != joblife.Unsupervised {
		return
	}
	c := p.claimOf(r)
	p.report(killedJob{Key: r.LoginID, Lockspace: string(c.Lockspace), Lock: string(c.Lock), Process: r.String(), Reason: joblife.Unsupervised})
	// If this is not saved, the next process finds the mark again.
	_ = p.update(r, func() { r.Hold, r.Ending = minHold{}, ending{joblife.Unsupervised} })
}

// FinishKills is for the exit of the daemon.
func (p *Programs) FinishKills(patience time.Duration) { p.jobs.AwaitActions(patience) }
