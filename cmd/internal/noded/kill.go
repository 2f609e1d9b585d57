package noded

import (
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/notice"
	"lock_gulmd/proto/boot"
	"lock_gulmd/proto/escape"
	gulmv1 "lock_gulmd/proto/gulm/v1"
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
)

var killReasons = map[gulmv1.KillReason]struct {
	text string
	// endsHold: a job with a lease loses its minimum hold, so that another host can repeat it.
	endsHold bool
}{
	leaseExpiring: {"its lease is expiring because no lock server answers", true},
	sessionOver:   {"its session is over", true},
	unsupervised:  {"no node daemon is left to supervise its lease", true},
	lockInDoubt:   {"its lock is in doubt", true},
	maxTimeOver:   {"it has exceeded its maximum run time", false},
	shuttingDown:  {"the machine shuts down", false},
	recordDamaged: {"its record is damaged", false},
}

// noticePatience is how long SIGTERM and the daemon's exit wait for a line that is being written.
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

func (p *programs) endingOf(r *record) ending {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Ending
}

// update changes a record. After an error the change holds only for this process of the daemon.
func (p *programs) update(r *record, change func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	if p.byID[r.LoginID] != r {
		return nil
	}
	return p.save(r)
}

// kill carries out an order. Each job that it finds running is announced once.
func (p *programs) kill(r *record, order killOrder) {
	r.killing.Lock()
	defer r.killing.Unlock()
	victims := p.condemn(r, order)
	lines := p.announce(r, order.reason, victims)
	switch {
	case order.signal == unix.SIGKILL:
		p.signal(r, order)
		p.after(lines, func() {})
	case len(victims) > 0:
		p.after(lines, func() { p.signal(r, order) }) // so that whoever waits for the job finds the line
	}
}

// announceJobs is kill for single jobs of a session, which the caller signals afterwards.
func (p *programs) announceJobs(r *record, reason gulmv1.KillReason, match func(id string, deadline time.Duration) bool) {
	r.killing.Lock()
	defer r.killing.Unlock()
	p.after(p.announce(r, reason, p.jobs.Condemn(r.LoginID, match)), func() {})
}

// condemn returns the victims of an order that have not been announced yet, and records that they are. Processes outside the
// session's jobs count as one more job.
func (p *programs) condemn(r *record, order killOrder) []jobtree.Condemned {
	victims := p.jobs.Condemn(r.LoginID, func(string, time.Duration) bool { return true })
	program, e := r.process().inJob(), p.endingOf(r)
	e.Program = e.Program || slices.ContainsFunc(victims, func(j jobtree.Condemned) bool { return slices.Contains(j.Keepers, program) })

	var others []jobtree.Process
	switch {
	case order.program && !e.Program && p.isAtWork(r):
		others, e.Program = []jobtree.Process{program}, true
	case e.Reason == 0 && len(victims) == 0 && !p.jobs.Runs(r.LoginID, false):
		others = p.holders(r)
	}
	if len(others) > 0 {
		victims = append(victims, jobtree.Condemned{ID: r.LoginID, UID: p.userOf(r), Logins: []string{r.LoginID}, Keepers: others})
	}
	if len(victims) == 0 {
		return nil
	}
	if firstForLease := order.reason == leaseExpiring && e.Reason != leaseExpiring; e.Reason == 0 || firstForLease {
		e.Reason, e.At = order.reason, boot.Elapsed()
	}
	_ = p.update(r, func() { r.Ending = e }) // else the next process announces it again
	return victims
}

// announce does all that a kill entails besides the signal, and must precede that: the exit of a job closes its standard error and
// begins its hold. It returns the lines that are being written.
func (p *programs) announce(r *record, reason gulmv1.KillReason, victims []jobtree.Condemned) (lines []<-chan struct{}) {
	why := killReasons[reason]
	for _, job := range victims {
		if leased := job.Deadline != 0 || p.leaseOf(r).Kill != 0; leased && why.endsHold {
			p.dropHolds(job)
		}
		terms := p.termsOfJob(r, job)
		lockspace, lock := string(terms.Lockspace), string(terms.Lock)
		p.report(killedJob{Key: job.ID, Lockspace: lockspace, Lock: lock, Process: r.String(), Reason: reason})

		what := escape.Line(r.String())
		if lock != "" {
			what = fmt.Sprintf("the job under lock %q in lockspace %q", lock, lockspace)
		}
		to := notice.Target{Processes: job.Keepers, Stream: terms.Exec.Stderr, UID: job.UID}
		failed := func(err error) {
			p.log.Warn("killed job gets no message on its standard error", "process", r, "err", err)
		}
		if line := notice.Send(to, "gulm_noded: killing "+what+": "+why.text, failed); line != nil {
			lines = append(lines, line)
		}
	}
	return lines
}

// report tells the log and the servers.
func (p *programs) report(j killedJob) {
	p.log.Error("job is killed", "reason", killReasons[j.Reason].text, "lockspace", j.Lockspace, "resource", j.Lock, "process", j.Process)
	p.killed.report(j)
}

// after calls do when lines have settled, or after noticePatience. Only a daemon that is exiting waits for that.
func (p *programs) after(lines []<-chan struct{}, do func()) {
	if len(lines) == 0 {
		do()
		return
	}
	deadline := time.Now().Add(noticePatience)
	p.announcing.Add(1)
	go func() {
		defer p.announcing.Add(-1)
		for _, line := range lines {
			select {
			case <-line:
			case <-time.After(time.Until(deadline)):
			}
		}
		do()
	}()
}

// finishKills is for the exit of the daemon. It cannot use a WaitGroup, since jobs are still killed after close.
func (p *programs) finishKills() {
	for p.announcing.Load() > 0 {
		time.Sleep(time.Millisecond)
	}
}

// signal sends the signal of an order, to no process twice.
func (p *programs) signal(r *record, order killOrder) {
	done := p.jobs.Signal(r.LoginID, order.signal) // first: their processes are found by their living ancestors
	others := p.holders(r)
	if order.program && p.isAtWork(r) {
		others = append(others, r.process().inJob())
	}
	for _, other := range others {
		if !slices.Contains(done, other) {
			other.Signal(order.signal)
			done = append(done, other)
		}
	}
	if order.signal == unix.SIGTERM {
		for _, stopped := range done {
			stopped.Signal(unix.SIGCONT)
		}
	}
}

// isAtWork reports whether a program itself may still use its locks.
func (p *programs) isAtWork(r *record) bool {
	p.mu.Lock()
	loggedIn := p.byID[r.LoginID] == r && !r.LoggedOut
	p.mu.Unlock()
	return loggedIn && p.noteOf(r) == "" && r.process().inJob().Alive()
}

// holders returns the other processes that have the lock descriptor of a program.
func (p *programs) holders(r *record) (all []jobtree.Process) {
	if !p.isInherited(r) {
		return nil
	}
	for _, holder := range jobtree.Holders(r.descriptor(), r.UID, r.Started) {
		if holder.Process != r.process().inJob() {
			all = append(all, holder.Process)
		}
	}
	return all
}
