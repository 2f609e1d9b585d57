package programs

import (
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
)

// Why a job is killed.
const (
	leaseExpiring = gulmv1.KillReason_KILL_REASON_LEASE
	sessionOver   = gulmv1.KillReason_KILL_REASON_SESSION_OVER
	maxTimeOver   = gulmv1.KillReason_KILL_REASON_MAX_TIME
	shuttingDown  = gulmv1.KillReason_KILL_REASON_SHUTDOWN
	unsupervised  = gulmv1.KillReason_KILL_REASON_NO_DAEMON
	recordDamaged = gulmv1.KillReason_KILL_REASON_DAMAGED_RECORD
	lockInDoubt   = gulmv1.KillReason_KILL_REASON_LOCK_IN_DOUBT
	byOperator    = gulmv1.KillReason_KILL_REASON_OPERATOR
	stayedStopped = gulmv1.KillReason_KILL_REASON_STOPPED
)

var killReasons = map[gulmv1.KillReason]struct {
	text string
	// endsHold: a job with a lease loses its minimum hold, so that another host can repeat it.
	endsHold bool
}{
	leaseExpiring: {"its lease is expiring because no lock server answers", true},
	sessionOver:   {"its session is over", true},
	unsupervised:  {"no node daemon is left to supervise its lease", true},
	lockInDoubt:   {"its lock is lost", true},
	maxTimeOver:   {"it has exceeded its maximum run time", false},
	shuttingDown:  {"the machine shuts down", false},
	recordDamaged: {"its record is damaged", false},
	byOperator:    {"an operator has ended it", false},
	stayedStopped: {"it has the lock, but stays stopped before its command has started", false},
}

// noticePatience is how long SIGTERM waits for the line and the record of its own session.
const noticePatience = 250 * time.Millisecond

// killOrder is a decision to end processes of a session.
type killOrder struct {
	reason gulmv1.KillReason
	// signal is SIGTERM, which is sent once, or SIGKILL, which callers repeat.
	signal unix.Signal
	// program: it covers the program too, besides its jobs and the holders of its lock descriptor.
	program bool
}

// ending is what has been announced to a session as a whole.
type ending struct {
	// Reason is that of the first order that has found a process, or of a later one for the lease; 0 for none. At is its time since boot.
	Reason gulmv1.KillReason `json:"reason,omitempty"`
	At     time.Duration     `json:"at,omitempty"`
	// Program: an order has covered the program.
	Program bool `json:"program,omitempty"`
}

func (p *Programs) endingOf(r *Record) ending {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Ending
}

// killing is what a pass does to one session.
type killing struct {
	*Programs
	*pass
	r *Record

	// lines are being written to the standard error of the victims.
	lines      []<-chan struct{}
	unrecorded killRecords
	// hasVictims: it has announced a job.
	hasVictims bool
	// forJobs and forHolders are the strongest signals for which processes of jobs, and holders of the lock descriptor, may be left
	// that are not known. Each is 0 for none.
	forJobs, forHolders unix.Signal
	// searches: it has claimed a search for them.
	searches bool
}

// killRecords is what remains to be written about victims.
type killRecords struct {
	reports []killedJob
	// changed are the records that differ from their files.
	changed []*Record
}

// carryOut is step 1 of a pass.
func (k *killing) carryOut(decide judge) {
	k.r.killing.Lock()
	defer k.r.killing.Unlock()
	k.spareReleasedParent()
	decide(k)
	if k.forJobs != 0 && !k.afterSearch {
		k.searches = k.claimSearch(k.r, k.hasVictims, k.forJobs == unix.SIGKILL)
	}
}

// spareReleasedParent is for a process that has released its lock while the daemon was away, and must not be killed for it.
func (k *killing) spareReleasedParent() {
	if k.jobs.HasParent(k.r.LoginID) && k.noteOf(k.r) != "" {
		k.jobs.ReleaseParent(k.r.LoginID)
	}
}

// order carries out an order for the known processes. Each job that it finds running is announced once.
func (k *killing) order(o killOrder) {
	victims := k.condemn(o)
	k.announce(o.reason, victims)
	announced := k.endingOf(k.r).Reason != 0
	switch {
	case o.signal == unix.SIGKILL:
		// The registry would kill the processes of a job as it finds them, and none would be left to report.
		if announced || k.afterSearch || k.hasKnownJob() {
			k.sendKill(o)
		}
	case len(victims) > 0:
		// Whoever waits for the job is to find the line, and a restart in the grace period the record.
		k.after(append(slices.Clone(k.lines), k.recordInBackground()), func() { k.persist(k.r, o, k.warn) })
	case k.afterSearch:
		// The session has had its SIGTERM, except for the processes that the search has just found.
		if !k.warnOlder(k.r, o) {
			k.inBackground(func() { k.persist(k.r, o, k.warnOlder) })
		}
	case announced && k.wasSearched(k.r):
		return // the grace period is running, and has had its search
	}
	// Processes may be left that only a search can find.
	if k.jobs.Has(k.r.LoginID) || k.isInherited(k.r) {
		k.forJobs, k.forHolders = stronger(k.forJobs, o.signal), stronger(k.forHolders, o.signal)
	}
}

func stronger(earlier, later unix.Signal) unix.Signal {
	if earlier == unix.SIGKILL {
		return earlier
	}
	return later
}

// hasKnownJob reports whether a job that is to be ended has a known process.
func (k *killing) hasKnownJob() bool { return len(k.jobs.Signal(k.r.LoginID, 0)) > 0 }

// announceJobs is the first half of order for single jobs of the session, which the caller signals afterwards.
func (k *killing) announceJobs(reason gulmv1.KillReason, match func(id string, deadline time.Duration) bool) {
	k.announce(reason, k.jobs.Condemn(k.r.LoginID, match))
}

// condemn returns the victims of an order that have not been announced yet, and notes that they are. Processes outside the
// session's jobs count as one more job.
func (k *killing) condemn(order killOrder) []jobtree.Condemned {
	r := k.r
	victims := k.jobs.Condemn(r.LoginID, func(string, time.Duration) bool { return true })
	program, e := r.process().InJob(), k.endingOf(r)
	e.Program = e.Program || slices.ContainsFunc(victims, func(j jobtree.Condemned) bool { return slices.Contains(j.Keepers, program) })

	var others []jobtree.Process
	switch {
	case order.program && !e.Program && k.isAtWork(r):
		others, e.Program = []jobtree.Process{program}, true
	case e.Reason == 0 && len(victims) == 0 && !k.hasKnownJob():
		others = k.holders(r)
	}
	if len(others) > 0 {
		victims = append(victims, jobtree.Condemned{ID: r.LoginID, UID: k.userOf(r), Logins: []string{r.LoginID}, Keepers: others})
	}
	if len(victims) == 0 {
		return nil
	}
	// A grace period counts from the first announcement. That of a lease gets its own, since SIGKILL must follow it: see isPastGrace.
	if firstForLease := order.reason == leaseExpiring && e.Reason != leaseExpiring; e.Reason == 0 || firstForLease {
		e.Reason, e.At = order.reason, k.kernel.Uptime()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	r.Ending, k.unrecorded.changed = e, append(k.unrecorded.changed, r)
	return victims
}

// announce does what must precede the signal: the exit of a job closes its standard error and begins its hold.
func (k *killing) announce(reason gulmv1.KillReason, victims []jobtree.Condemned) {
	r, why := k.r, killReasons[reason]
	for _, job := range victims {
		k.markKilled(job, reason)
		if leased := job.Deadline != 0 || k.leaseOf(r).Kill != 0; leased && why.endsHold {
			k.unrecorded.changed = append(k.unrecorded.changed, k.dropHolds(job)...)
		}
		terms := k.termsOfJob(r, job)
		lockspace, lock := string(terms.Lockspace), string(terms.Lock)
		report := killedJob{Key: job.ID, Lockspace: lockspace, Lock: lock, Process: r.String(), Reason: reason}
		k.unrecorded.reports, k.hasVictims = append(k.unrecorded.reports, report), true

		what := text.EscapeLine(r.String())
		if lock != "" {
			what = fmt.Sprintf("the job under lock %s in lockspace %q", names.QuoteJob(lock), lockspace)
		}
		to := proc.NoticeTarget{Processes: job.Keepers, Stream: terms.Exec.Stderr, UID: job.UID}
		failed := func(err error) {
			k.Log.Warn("killed job gets no message on its standard error", "process", r, "err", err)
		}
		if line := k.notices.Send(to, "gulm_noded: killing "+what+": "+why.text, failed); line != nil {
			k.lines = append(k.lines, line)
		}
	}
}

// record is step 2 of a pass.
func (k *killing) record() {
	k.writeRecords(k.unrecorded)
	if len(k.lines) > 0 {
		k.after(k.lines, func() {})
	}
}

// recordInBackground begins step 2 for the victims so far. The channel is closed at its end.
func (k *killing) recordInBackground() <-chan struct{} {
	records, written := k.unrecorded, make(chan struct{})
	k.unrecorded = killRecords{}
	k.inBackground(func() {
		defer close(written)
		k.writeRecords(records)
	})
	return written
}

func (p *Programs) writeRecords(records killRecords) {
	for _, r := range records.changed {
		if err := p.update(r, func() {}); err != nil {
			p.Log.Warn("kill of a job is not recorded: after a restart it would keep its minimum hold", "process", r, "err", err)
		}
	}
	for _, job := range records.reports {
		p.report(job)
	}
}

// report tells the log and the servers.
func (p *Programs) report(j killedJob) {
	p.Log.Error("job is killed", "reason", killReasons[j.Reason].text, "lockspace", j.Lockspace, "resource", j.Lock, "process", j.Process)
	if j.Reason != byOperator { // the master has recorded that before its order
		p.killed.report(j)
	}
}

// after calls do in the background when lines have settled, or after noticePatience.
func (p *Programs) after(lines []<-chan struct{}, do func()) {
	deadline := time.Now().Add(noticePatience)
	p.inBackground(func() {
		for _, line := range lines {
			select {
			case <-line:
			case <-time.After(time.Until(deadline)):
			}
		}
		do()
	})
}

// sendKill sends SIGKILL to the known processes of an order.
func (k *killing) sendKill(order killOrder) {
	done := k.jobs.Signal(k.r.LoginID, unix.SIGKILL) // first: their processes are found by their living ancestors
	for _, other := range k.outsideJobs(k.r, order) {
		if !slices.Contains(done, other) && isToRepeat(k.kernel.Signal(other, unix.SIGKILL)) {
			k.r.killFailed.Store(true)
		}
	}
}

// outsideJobs returns the known processes of an order that may belong to no job.
func (p *Programs) outsideJobs(r *Record, order killOrder) []jobtree.Process {
	others := p.holders(r)
	if order.program && p.isAtWork(r) {
		others = append(others, r.process().InJob())
	}
	return others
}

// isAtWork reports whether a program itself may still use its locks.
func (p *Programs) isAtWork(r *Record) bool {
	p.mu.Lock()
	loggedIn := p.byID[r.LoginID] == r && !r.LoggedOut
	p.mu.Unlock()
	return loggedIn && p.noteOf(r) == "" && p.kernel.IsAlive(r.process().InJob())
}

// killLostJobs kills the jobs of a program whose session is over: others may have its locks, and nothing else tells a command.
func (k *killing) killLostJobs() {
	if k.afterSearch || k.jobs.Has(k.r.LoginID) { // the holders of the descriptor may outlast the jobs
		k.order(killOrder{reason: sessionOver, signal: unix.SIGKILL})
	}
}

// KillAllJobs is for the end of the node's session.
func (p *Programs) KillAllJobs() { p.killAll((*killing).killLostJobs) }

// announceDoubt is for a job that its owner is about to end because its lock is in doubt.
func (p *Programs) announceDoubt(job string, owner jobtree.Process) {
	for _, r := range p.List() {
		if r.process().InJob() == owner {
			k := &killing{Programs: p, pass: p.newPass(), r: r}
			k.carryOut(func(k *killing) {
				k.announceJobs(lockInDoubt, func(id string, _ time.Duration) bool { return id == job })
			})
			p.inBackground(k.record)
		}
	}
}

// KillForShutdown begins to kill the programs whose locks are released at their end.
func (p *Programs) KillForShutdown() {
	p.killAll(func(k *killing) {
		if k.r.OnEnd == client.ReleaseLocks {
			k.order(killOrder{reason: shuttingDown, signal: unix.SIGKILL, program: true})
		}
	})
}
