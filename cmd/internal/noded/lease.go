package noded

import (
	"math"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/proto/boot"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

const (
	// guardPeriod is how often the daemon looks whether leases are about to end.
	guardPeriod = 100 * time.Millisecond
	// endGrace is the longest time between SIGTERM and SIGKILL, and endShare its greatest share of the
	// lease.
	endGrace = 10 * time.Second
	endShare = 5
)

// leaseDeadlines say after which silence of the node a program is ended that uses locks under a
// lease. Zero means never.
type leaseDeadlines struct {
	Term time.Duration `json:"term,omitempty"`
	Kill time.Duration `json:"kill,omitempty"`
}

// newLeaseDeadlines leaves the margin that nodes keep for their own locks before the servers release
// those under the lease.
func newLeaseDeadlines(lease, expiry time.Duration) leaseDeadlines {
	if lease == 0 {
		return leaseDeadlines{}
	}
	kill := timing.LeaseEnd(lease, expiry) - (expiry - timing.LostSilence(expiry))
	return leaseDeadlines{kill - min(endGrace, kill/endShare), kill}
}

// leaseOf returns the deadlines for a program and all that keep its locks: the earlier of those of its login and of the job
// that it has become. A program that only waits has none.
func (p *programs) leaseOf(r *record) leaseDeadlines {
	job := p.termsOf(r).Exec.Lease
	switch {
	case r.Lease.Kill == 0, p.isWaiting(r):
		return job
	case job.Kill != 0 && job.Kill < r.Lease.Kill:
		return job
	}
	return r.Lease
}

// guardLeases ends programs under a lease before others can get their locks: nothing fences the machine
// for such locks. It also kills the jobs of an earlier session of the node, and those past their maximum run time.
// It works without the servers, and before the daemon has logged in again.
func (p *programs) guardLeases() {
	for p.pause(guardPeriod) {
		p.guardAll()
	}
}

func (p *programs) guardAll() {
	guarded := slices.DeleteFunc(p.list(), func(r *record) bool {
		return p.leaseOf(r).Kill == 0 && p.termsOf(r).Until == 0 && !p.jobs.Has(r.LoginID)
	})
	if len(guarded) == 0 {
		return
	}
	passed := make(chan struct{})
	defer close(passed)
	go p.killIfSlow(passed)
	for _, r := range guarded {
		session, silence, known := client.Silence(p.dir) // after the list, so that no program is of a later session
		if !known {
			silence = math.MaxInt64
		}
		p.guard(r, silence, known && session != r.Daemon)
	}
	for _, r := range guarded { // afterwards: leases are more urgent
		p.guardMaxTime(r, boot.Elapsed())
	}
}

// hasLeases reports whether a process runs that only this daemon would end before its lease does.
func (p *programs) hasLeases() bool { return slices.ContainsFunc(p.list(), p.runsUnderLease) }

func (p *programs) runsUnderLease(r *record) bool {
	if p.leaseOf(r).Kill == 0 {
		return p.jobs.Runs(r.LoginID, true)
	}
	return p.isAtWork(r) || p.isInherited(r) || p.jobs.Runs(r.LoginID, false)
}

// killLeased is for a process that exits and expects no successor.
func (p *programs) killLeased() {
	for began := time.Now(); p.hasLeases() && time.Since(began) < killTimeout; time.Sleep(stopPeriod) {
		for _, r := range p.list() {
			p.enforceLeases(r, math.MaxInt64, unsupervised)
		}
	}
}

// guard acts on the silence of the node. over says that the program's session is over.
func (p *programs) guard(r *record, silence time.Duration, over bool) {
	switch {
	case !over:
		p.enforceLeases(r, silence, leaseExpiring)
	case p.leaseOf(r).Kill != 0:
		p.enforceLeases(r, math.MaxInt64, sessionOver)
	default:
		p.killLostJobs(r)
	}
}

// enforceLeases ends the processes of a session whose deadlines a silence has reached.
func (p *programs) enforceLeases(r *record, silence time.Duration, reason gulmv1.KillReason) {
	switch lease := p.leaseOf(r); {
	case lease.Kill == 0:
	case silence >= lease.Kill, p.isPastGrace(r, lease):
		p.kill(r, killOrder{reason: reason, signal: unix.SIGKILL, program: true})
		return
	case silence >= lease.Term:
		p.kill(r, killOrder{reason: reason, signal: unix.SIGTERM, program: true})
	}
	p.announceJobs(r, reason, func(_ string, deadline time.Duration) bool { return deadline != 0 && silence >= deadline })
	p.jobs.KillOverdue(r.LoginID, silence)
}

// isPastGrace reports whether SIGKILL is due after the SIGTERM of a lease. It follows even if the lease is renewed meanwhile: the
// kill has been reported, and the rest of a job would keep other hosts from repeating it.
func (p *programs) isPastGrace(r *record, lease leaseDeadlines) bool {
	e := p.endingOf(r)
	return e.Reason == leaseExpiring && boot.Elapsed()-e.At >= lease.Kill-lease.Term
}
