package programs

import (
	"cmp"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// maxEnding is the limit of SessionRequest.ending.
const maxEnding = 1024

// endOrder is the decision to end the job of a session, together with its program. It is in the record, so the next process carries it
// out too. It also ends the minimum hold. The session ends like any other, when its last process has exited.
type endOrder struct {
	// Its Reason is ByOperator or StayedStopped. Release 0.6.0 has stored no Phase.
	joblife.Order
	// At is the time since boot from which the job was due.
	At       time.Duration `json:"at"`
	Operator string        `json:"operator,omitempty"`
}

// EndJob takes an order of the master. It does not wait. An order that is ignored stays out of Ending, so the operator learns of that.
func (p *Programs) EndJob(order *gulmv1.EndOrder) {
	go func() { // not awaited: the master repeats an order that is not recorded
		for _, r := range p.List() {
			// The death of a program with another OnEnd would fence the node, or release nothing.
			if mayEnd := r.Job != 0 && r.OnEnd == client.ReleaseLocks; mayEnd && p.Session(r) == order.GetSession() {
				p.obeyOperator(r, order)
			}
		}
	}()
}

func (p *Programs) obeyOperator(r *Record, order *gulmv1.EndOrder) {
	how := joblife.Order{Reason: joblife.ByOperator, Phase: joblife.Stopping}
	if order.GetNow() || p.isStopped(r) { // a stopped job is hardly the one that needs its time
		how.Phase = joblife.Warned
	}
	if !p.isOfEarlierSession(r) {
		p.giveOrder(r, order.GetToken(), endOrder{Order: how, At: p.kernel.Uptime(), Operator: order.GetOperator()})
	}
}

// giveOrder begins to end the run that has a token. A later order can only hasten the first.
func (p *Programs) giveOrder(r *Record, token uint64, order endOrder) {
	r.ordering.Lock() // a release comes either before this or too late
	defer r.ordering.Unlock()
	err := p.update(r, func() {
		if p.byID[r.LoginID] != r {
			return
		}
		r.Order = cmp.Or(r.Order, order)
		r.Order.Phase = max(r.Order.Phase, order.Phase)
		r.History.noteToken(token, order.At)
		p.ending.Store(r.Session, true)
	})
	if err != nil {
		p.Log.Warn("order to end a job is not recorded: a restart would cancel it", "process", r, "err", err)
	}
	p.obeyOrder(r)
}

// Ending returns the sessions whose jobs are being ended for an order.
func (p *Programs) Ending() (sessions []uint64) {
	for key := range p.ending.Range {
		if session, ok := key.(uint64); ok && len(sessions) < maxEnding {
			sessions = append(sessions, session)
		}
	}
	slices.Sort(sessions)
	return sessions
}

func (p *Programs) orderOf(r *Record) endOrder {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Order
}

// obeyOrder passes the order of a session to its jobs, if it has one.
func (p *Programs) obeyOrder(r *Record) {
	if order := p.orderOf(r).Order; order.Reason != 0 {
		order.Phase = cmp.Or(order.Phase, joblife.Warned)
		p.endProgram(r, order)
	}
}

// endProgram gives an order to the jobs of a session, after it has made a job of the program.
func (p *Programs) endProgram(r *Record, order joblife.Order) {
	switch {
	case p.IsAtWork(r) && !p.jobs.Covers(r.LoginID):
		p.addRunning(p.claimOf(r), jobs.Program)
	case !p.jobs.Has(r.LoginID) && p.isInherited(r):
		p.addRunning(p.claimOf(r), jobs.Holders)
	}
	p.jobs.Order(r.LoginID, order)
}

// IsAtWork reports whether a program itself may still use its locks.
func (p *Programs) IsAtWork(r *Record) bool {
	p.mu.Lock()
	loggedIn := p.byID[r.LoginID] == r && !r.LoggedOut
	p.mu.Unlock()
	return loggedIn && p.noteOf(r) == "" && p.kernel.IsAlive(r.process().InJob())
}

// EndForShutdown brings the programs to a phase whose locks are released at their end, except those that isSpared names.
func (p *Programs) EndForShutdown(phase joblife.Phase, isSpared func(pid int) bool) {
	for _, r := range p.List() {
		if r.OnEnd == client.ReleaseLocks && !r.due.Load() && !isSpared(r.PID) {
			r.ordering.Lock()
			p.endProgram(r, joblife.Order{Reason: joblife.ShuttingDown, Phase: phase})
			r.ordering.Unlock()
		}
	}
}

// KillAllJobs is for the end of the node's session: others may have its locks, and nothing else tells a command. The library tells
// a program, which so keeps the deadlines of its lease.
func (p *Programs) KillAllJobs() {
	p.jobs.OrderAll(joblife.Order{Reason: joblife.SessionOver, Phase: joblife.Killed}, func(c *jobs.Claim) bool { return !c.OfProgram })
}

// HasLostLocks reports whether the node's silence has outlasted a lease, or a job is of an earlier session.
func (p *Programs) HasLostLocks() bool { return p.jobs.IsKillDue() }

// HasLeases reports whether a process runs that must be ended before its lease is.
func (p *Programs) HasLeases() bool { return p.jobs.HasWork((*jobs.Claim).IsLeased) }

// KillLeased is for a process that exits and expects no successor. It leaves functions to their contexts, and then to the guard.
func (p *Programs) KillLeased() {
	defer p.FinishKills(KillTimeout)
	match := func(c *jobs.Claim) bool { return c.IsLeased() && !c.Patient }
	for began := time.Now(); p.jobs.HasWork(match) && time.Since(began) < KillTimeout; time.Sleep(stopPeriod) {
		p.jobs.OrderAll(joblife.Order{Reason: joblife.Unsupervised, Phase: joblife.Killed}, match)
	}
}
