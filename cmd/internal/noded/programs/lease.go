package programs

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

const (
	// GuardPeriod is how often the daemon looks whether leases are about to end.
	GuardPeriod = 100 * time.Millisecond
	endGrace    = timing.EndGrace
	// maxLeased is how many leased jobs and applications a node may have together, besides the reserve of admitLeased, and marginPerJob
	// how much of the margin between SIGKILL and the end of a lease each of them needs.
	maxLeased    = 1000
	marginPerJob = time.Millisecond
	// leadPerJob is how much earlier each job makes SIGKILL come, so that a crowd of them leaves that margin to a busy machine.
	// leadShare bounds the sum to a share of the silence that keeps SIGKILL after SIGTERM.
	leadPerJob = 2 * marginPerJob
	leadShare  = 2 * timing.EndShare
)

// LeaseDeadlines say after which silence of the node a program is ended that uses locks under a
// lease. Zero means never.
type LeaseDeadlines struct {
	Term time.Duration `json:"term,omitempty"`
	Kill time.Duration `json:"kill,omitempty"`
}

func newLeaseDeadlines(lease, expiry time.Duration) LeaseDeadlines {
	if lease == 0 {
		return LeaseDeadlines{}
	}
	term, kill := timing.JobDeadlines(lease, expiry)
	return LeaseDeadlines{term, kill}
}

func killMargin(expiry time.Duration) time.Duration { return expiry - timing.LostSilence(expiry) }

// withLead returns the silence by which SIGKILL is due on a node with so many jobs.
func withLead(silence time.Duration, jobs int) time.Duration {
	lead := min(time.Duration(min(jobs, maxLeased))*leadPerJob, silence/leadShare).Truncate(GuardPeriod)
	return silence + min(lead, math.MaxInt64-max(silence, 0))
}

// leaseOf returns the deadlines for a program and all that keep its locks: the earlier of those of its login and of the job
// that it has become. A program that only waits has none.
func (p *Programs) leaseOf(r *Record) LeaseDeadlines {
	job := p.termsOf(r).Exec.Lease
	switch {
	case r.Lease.Kill == 0, p.isWaiting(r):
		return job
	case job.Kill != 0 && job.Kill < r.Lease.Kill:
		return job
	}
	return r.Lease
}

// startGuard runs guardLeases until stop is called, which may be repeated.
func (p *Programs) startGuard() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var guard sync.WaitGroup
	guard.Go(func() { p.guardLeases(ctx) })
	return func() {
		cancel()
		guard.Wait()
	}
}

// guardLeases ends programs under a lease before others can get their locks: nothing fences the machine
// for such locks. It also kills the jobs of an earlier session of the node, and those past their maximum run time.
// It works without the servers, and before the daemon has logged in again.
func (p *Programs) guardLeases(ctx context.Context) {
	for timing.Sleep(ctx, GuardPeriod) {
		if p.mayBeDue() {
			p.guardAll()
		}
	}
}

// guardAll starts a pass over the sessions that have a deadline or a job.
func (p *Programs) guardAll() {
	guarded := slices.DeleteFunc(p.listIdle(), func(r *Record) bool {
		return p.leaseOf(r).Kill == 0 && p.termsOf(r).Until == 0 && !p.jobs.Has(r.LoginID) && p.orderOf(r).Reason == 0
	})
	p.startKill(guarded, func(k *killing) {
		silence := k.silence()
		k.guard(silence.lasts, silence.known && silence.session != k.r.Daemon)
		k.guardMaxTime(p.kernel.Uptime()) // afterwards: leases are more urgent
		k.obeyOrder(p.kernel.Uptime())
	})
}

// nodeSilence has the results of client.Silence.
type nodeSilence struct {
	session uint64
	// lasts is the longest duration unless known.
	lasts time.Duration
	known bool
}

func (p *Programs) readSilence() nodeSilence {
	session, silence, known := p.kernel.Silence(p.dir)
	if !known {
		silence = math.MaxInt64
	}
	return nodeSilence{session, silence, known}
}

// HasLostLocks reports whether the node's silence has outlasted a lease, or a program is of an earlier session.
func (p *Programs) HasLostLocks() bool {
	all, silence := p.List(), p.readSilence()
	return slices.ContainsFunc(all, func(r *Record) bool {
		kill := p.leaseOf(r).Kill
		leaseIsOver := kill != 0 && silence.lasts >= kill
		return leaseIsOver || r.Daemon != silence.session
	})
}

// HasLeases reports whether a process runs that only this daemon would end before its lease does.
func (p *Programs) HasLeases() bool {
	var some atomic.Bool
	var asking sync.WaitGroup
	for _, r := range p.List() {
		asking.Go(func() { // together, so that they share the search for their jobs
			if p.runsUnderLease(r) {
				some.Store(true)
			}
		})
	}
	asking.Wait()
	return some.Load()
}

func (p *Programs) runsUnderLease(r *Record) bool {
	if p.leaseOf(r).Kill == 0 {
		return p.jobs.Runs(r.LoginID, true)
	}
	return p.isAtWork(r) || p.isInherited(r) || p.jobs.Runs(r.LoginID, false)
}

// KillLeased is for a process that exits and expects no successor.
func (p *Programs) KillLeased() {
	defer p.FinishKills(KillTimeout)
	for began := time.Now(); time.Since(began) < KillTimeout; time.Sleep(stopPeriod) {
		p.startKill(p.listIdle(), func(k *killing) { k.enforceLeases(math.MaxInt64, unsupervised) })
		if !p.HasLeases() {
			return
		}
	}
}

// guard acts on the silence of the node. over says that the program's session is over.
func (k *killing) guard(silence time.Duration, over bool) {
	switch {
	case !over:
		k.enforceLeases(silence, leaseExpiring)
	case k.leaseOf(k.r).Kill != 0:
		k.enforceLeases(math.MaxInt64, sessionOver)
	default:
		k.killLostJobs()
	}
}

// enforceLeases ends the processes of a session whose deadlines a silence has reached.
func (k *killing) enforceLeases(silence time.Duration, reason gulmv1.KillReason) {
	killSilence := withLead(silence, k.jobCount)
	switch lease := k.leaseOf(k.r); {
	case lease.Kill == 0:
	case killSilence >= lease.Kill, k.isPastGrace(k.r, lease):
		k.order(killOrder{reason: reason, signal: unix.SIGKILL, program: true})
		return
	case silence >= lease.Term:
		k.order(killOrder{reason: reason, signal: unix.SIGTERM, program: true})
	}
	k.announceJobs(reason, func(_ string, deadline time.Duration) bool { return deadline != 0 && killSilence >= deadline })
	if k.jobs.KillOverdue(k.r.LoginID, killSilence) {
		k.forJobs = unix.SIGKILL
	}
}

// isPastGrace reports whether SIGKILL is due after the SIGTERM of a lease. It follows even if the lease is renewed meanwhile: the
// kill has been reported, and the rest of a job would keep other hosts from repeating it.
func (p *Programs) isPastGrace(r *Record, lease LeaseDeadlines) bool {
	e := p.endingOf(r)
	return e.Reason == leaseExpiring && p.kernel.Uptime()-e.At >= lease.Kill-lease.Term
}
