package programs

import (
	"cmp"
	"math"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// JobTerms are what AddJob says about all processes of a session. They are in its record because holders of the lock descriptor can
// outlive the job.
type JobTerms struct {
	// Lockspace and Lock are for messages.
	Lockspace []byte `json:"lockspace,omitempty"`
	Lock      []byte `json:"lock,omitempty"`
	// Until is the time since boot at which the maximum run time ends, 0 for none. It never grows once it is set.
	Until time.Duration `json:"until,omitempty"`
	// Exec is zero unless the program has become a command, or holds its lock for its parent.
	Exec ExecTerms `json:"exec,omitzero"`
}

// ExecTerms describe the job to which a program itself belongs.
type ExecTerms struct {
	Job   string         `json:"job"`
	Lease LeaseDeadlines `json:"lease"`
	// Stderr is the standard error with which it has started; see proc.NoticeTarget.
	Stderr string `json:"stderr,omitempty"`
	// Launcher is the binary of the program before its exec.
	Launcher string `json:"launcher,omitempty"`
}

// setTerms records the terms of a job that has been added. After an error the job must be dropped.
func (p *Programs) setTerms(r *Record, job string, lease LeaseDeadlines, req *gulmv1.AddJobRequest) error {
	var exec ExecTerms
	if req.GetParent() {
		exec = ExecTerms{Job: job, Lease: lease, Stderr: proc.Stderr(r.process().InJob())}
	} else if req.GetExec() {
		exec = ExecTerms{Job: job, Lease: lease, Stderr: proc.Stderr(r.process().InJob()), Launcher: r.process().Binary()}
	}
	if isLimited := lease.Kill != 0 || req.GetMaxTimeMs() != 0; isLimited && exec.Job != "" {
		if err := p.createMark(r); err != nil {
			return err
		}
	}
	return p.update(r, func() {
		r.Terms.Lockspace, r.Terms.Lock = req.GetLockspace(), req.GetLock()
		r.History.note(&gulmv1.Run{Lockspace: req.GetLockspace(), Lock: req.GetLock(), Token: req.GetToken()}, p.kernel.Uptime())
		r.Terms.Exec = cmp.Or(exec, r.Terms.Exec)
		if ms := req.GetMaxTimeMs(); ms != 0 {
			const century = 100 * 365 * 24 * time.Hour // keeps sums from overflowing
			until := p.kernel.Uptime() + time.Duration(min(ms, century.Milliseconds()))*time.Millisecond
			r.Terms.Until = min(until, cmp.Or(r.Terms.Until, math.MaxInt64))
		}
	})
}

// dropJob forgets a job whose command was not started. A program that has not become the command is not subject to its lease.
func (p *Programs) dropJob(job string, owner jobtree.Process) error {
	if err := p.jobs.Drop(job, owner); err != nil {
		return err
	}
	for _, r := range p.List() {
		if p.termsOf(r).Exec.Job == job {
			return p.update(r, func() { r.Terms.Exec = ExecTerms{} })
		}
	}
	return nil
}

func (p *Programs) termsOf(r *Record) JobTerms {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Terms
}

// termsOfJob returns the terms of the session that has added a job of r, which may be an inner one.
func (p *Programs) termsOfJob(r *Record, job jobtree.Condemned) JobTerms {
	p.mu.Lock()
	defer p.mu.Unlock()
	r = cmp.Or(p.byID[job.Logins[0]], r)
	terms := r.Terms
	if x := r.History.Run; len(terms.Lock) == 0 && x != nil { // it has added no job
		terms.Lockspace, terms.Lock = x.Lockspace, x.Lock
	}
	return terms
}

// isOverdue reports whether the maximum run time is over at a time since boot.
func (t JobTerms) isOverdue(now time.Duration) bool { return t.Until != 0 && now >= t.Until }

// execPatience is how long the maximum run time waits for a command that has not started yet. During the exec of a process with
// several threads, /proc shows no standard error to write to.
const execPatience = 2 * time.Second

func (t ExecTerms) isPending(program proc.Process) bool {
	if t.Launcher == "" || !program.InJob().Alive() {
		return false
	}
	binary := program.Binary()
	return binary == "" || binary == t.Launcher
}

// guardMaxTime ends the jobs of a session whose maximum run time is over. now is the time since boot.
func (k *killing) guardMaxTime(now time.Duration) {
	r, terms := k.r, k.termsOf(k.r)
	if !terms.isOverdue(now) {
		return
	}
	if now < terms.Until+execPatience && terms.Exec.isPending(r.process()) {
		return
	}
	if terms.Exec.Job == "" && !k.afterSearch && k.isAtWork(r) && !k.hasKnownJob() {
		return // the application goes on after its commands, and any child of it has the lock descriptor until its exec
	}
	k.endGracefully(killOrder{reason: maxTimeOver, program: terms.Exec.Job != ""}, terms.Until, now)
}

// endGracefully sends SIGTERM for an order that has been due since a time since boot, and SIGKILL once the grace period is over.
func (k *killing) endGracefully(order killOrder, due, now time.Duration) {
	order.signal = unix.SIGTERM
	k.order(order)
	if signalled := max(due, k.endingOf(k.r).At); now >= signalled+endGrace { // the daemon may have been away
		order.signal = unix.SIGKILL
		k.order(order)
	}
}
