package programs

import (
	"cmp"
	"context"
	"errors"
	"math"
	"path/filepath"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// LeaseDeadlines say after which silence of the node a process is ended that uses locks under a lease. Zero means never.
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

func (l LeaseDeadlines) terms() joblife.Terms { return joblife.Terms{Term: l.Term, Kill: l.Kill} }

// JobTerms are what AddJob says about all processes of a session. Its claims have them too, and can be made again from these.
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

func (t ExecTerms) isForParent() bool { return t.Job != "" && t.Launcher == "" }

// claimOf returns the claim that the record of a session describes for the program itself.
func (p *Programs) claimOf(r *Record) jobs.Claim {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := jobs.Claim{
		Logins: []string{r.LoginID}, Session: r.Daemon, Owner: r.process().InJob(), UID: r.UID, ConfinedTo: r.user().Lockspace,
		Terms: r.Lease.terms().Earliest(r.Terms.Exec.Lease.terms()), Patient: r.InFunction && r.Terms.Exec.Job == "",
		Lockspace: r.Terms.Lockspace, Lock: r.Terms.Lock, Stderr: r.Terms.Exec.Stderr,
	}
	if r.Terms.Exec.Job != "" { // the maximum run time is not for an application that goes on after its commands
		c.Until = r.Terms.Until
	}
	if x := r.History.Run; len(c.Lock) == 0 && x != nil { // it has added no job
		c.Lockspace, c.Lock = x.Lockspace, x.Lock
	}
	return c
}

// recall is jobs.Config.Recall. Release 0.6.0 has only the deadline of the lease in the file of a job.
func (p *Programs) recall(c *jobs.Claim) bool {
	r := p.byID[c.Logins[0]]
	if r != nil && c.Session == 0 {
		own := p.claimOf(r)
		own.Until = r.Terms.Until
		c.Session, c.Terms, c.Lockspace, c.Lock, c.Stderr = own.Session, c.Earliest(own.Terms), own.Lockspace, own.Lock, own.Stderr
	}
	return r != nil
}

// repairClaims gives the deadlines in a record to a job, if the file of that is damaged or was never written.
func (p *Programs) repairClaims(r *Record) {
	if c := p.claimOf(r); c.Terms != (joblife.Terms{}) && !p.jobs.Covers(r.LoginID) {
		if p.IsAtWork(r) {
			p.addRunning(c, jobs.Program)
		} else if !p.jobs.Has(r.LoginID) {
			p.addRunning(c, jobs.Holders)
		}
	}
}

// addRunning makes a job of processes that are at work already.
func (p *Programs) addRunning(c jobs.Claim, kind jobs.Kind) {
	_, _ = p.jobs.Add(jobs.Request{Claim: c, Kind: kind, IsRunning: true}) // it cannot fail for Program and Holders
}

// requestFor returns what an AddJobRequest asks of the table.
func (p *Programs) requestFor(r *Record, logins []string, req *gulmv1.AddJobRequest) jobs.Request {
	own, lease, expiry := p.claimOf(r), time.Duration(req.GetLeaseMs())*time.Millisecond, p.servers.Expiry()
	job := jobs.Request{Claim: own, Only: req.GetCommandOnly()}
	job.Logins, job.Lockspace, job.Lock, job.Patient, job.Stderr = logins, req.GetLockspace(), req.GetLock(), req.GetFunction(), ""
	job.Terms = own.Earliest(newLeaseDeadlines(lease, expiry).terms()) // the lease of an application ends all its jobs
	switch {
	case req.GetFunction():
		job.Kind, job.Patient = jobs.Program, !own.IsLeased() || own.Patient // the call may be a repetition
		job.Term, job.Kill = timing.FunctionDeadlines(lease, expiry)
		job.Terms = job.Earliest(own.Terms)
		return job
	case req.GetParent():
		job.Kind, job.Stderr = jobs.Parent, proc.Stderr(job.Owner)
	case req.GetExec():
		job.Kind, job.Stderr = jobs.Exec, proc.Stderr(job.Owner)
	case req.GetNoCgroup() != "":
		job.Kind = jobs.MovedChild
	}
	job.Until = p.termsOf(r).Until
	if ms := req.GetMaxTimeMs(); ms != 0 {
		const century = 100 * 365 * 24 * time.Hour // keeps sums from overflowing
		job.Until = min(p.kernel.Uptime()+time.Duration(min(ms, century.Milliseconds()))*time.Millisecond, cmp.Or(job.Until, math.MaxInt64))
	}
	return job
}

// addJob records a job, with what also changes in the record. It returns when the work may begin.
func (p *Programs) addJob(ctx context.Context, r *Record, job jobs.Request, token uint64, also func()) (added jobs.Added, err error) {
	r.ordering.Lock()
	if r.isForgotten {
		r.ordering.Unlock()
		return added, ErrLoggedOut
	}
	added, err = p.addClaim(r, job)
	if err == nil {
		err = p.setTerms(r, added.ID, job, token, also)
	}
	if err == nil {
		p.obeyOrder(r) // it may have come between the grant and the job
	}
	r.ordering.Unlock()
	if rejection, ok := errors.AsType[jobs.Rejection](err); ok {
		err = jobError(rejection)
	} else if err != nil && !errors.Is(err, gulmerr.ErrLimit) && !errors.Is(err, gulmerr.ErrUnavailable) {
		err = p.recordError("the job", err)
	} else if err == nil && job.IsLeased() {
		err = p.confirmGuard(ctx, added.ID)
	}
	if err != nil {
		_ = p.dropJob(added.ID, job.Owner) // it may not have been added
	}
	return added, err
}

// addClaim adds a claim within the limit of leases, with the kill mark that its deadlines need.
func (p *Programs) addClaim(r *Record, job jobs.Request) (jobs.Added, error) {
	if job.Terms != (joblife.Terms{}) {
		if err := p.createMark(r); err != nil {
			return jobs.Added{}, err
		}
	}
	if job.IsLeased() && !job.Waiting { // Add has admitted that
		done, err := p.admitLeased(r.user(), p.servers.Expiry())
		if err != nil {
			return jobs.Added{}, err
		}
		defer done()
	}
	return p.jobs.Add(job)
}

func (p *Programs) createMark(r *Record) error {
	if err := remakeDir(filepath.Join(p.dir, names.MarkDir), 0o755); err != nil {
		return err
	}
	if err := proc.CreateMark(p.dir, r.LoginID, r.UID); err != nil {
		return err
	}
	return p.share(r, names.MarkDir)
}

func (p *Programs) confirmGuard(ctx context.Context, id string) error {
	if err := p.jobs.ConfirmGuard(ctx, id); err != nil {
		return gulmerr.New(gulmerr.ErrUnavailable, "the node daemon cannot start its guard, which a lease needs: %v", err)
	}
	return nil
}

// setTerms records the terms of a job that has been added. After an error the job must be dropped.
func (p *Programs) setTerms(r *Record, id string, job jobs.Request, token uint64, also func()) error {
	lease := LeaseDeadlines{job.Term, job.Kill}
	var exec ExecTerms
	var stderr *proc.Notice
	switch job.Kind {
	case jobs.Parent, jobs.Caller:
		exec = ExecTerms{Job: id, Lease: lease, Stderr: job.Stderr}
	case jobs.Exec:
		exec = ExecTerms{Job: id, Lease: lease, Stderr: job.Stderr, Launcher: cmp.Or(r.process().Binary(), "unknown")}
		if job.Terms == (joblife.Terms{}) && !job.Only && job.Stderr != "" { // else gulm_tool stays as the parent, or no line is due
			stderr = proc.NewNoticeSender().Hold(proc.NoticeTarget{Processes: []jobtree.Process{job.Owner}, Stream: job.Stderr, UID: r.UID})
		}
	}
	return p.update(r, func() {
		r.Terms = JobTerms{Lockspace: job.Lockspace, Lock: job.Lock, Until: cmp.Or(job.Until, r.Terms.Until), Exec: cmp.Or(exec, r.Terms.Exec)}
		r.History.note(&gulmv1.Run{Lockspace: job.Lockspace, Lock: job.Lock, Token: token}, p.kernel.Uptime())
		if also(); job.Patient {
			r.Lease, r.InFunction = lease, true
		}
		if p.byID[r.LoginID] == r {
			r.stderr, stderr = stderr, r.stderr
		}
		stderr.Close()
	})
}

// dropJob forgets a job whose command was not started. A program that has not become the command is not subject to its lease. So a grant
// goes with its job, or the daemon's next process would repeat it.
func (p *Programs) dropJob(job string, owner jobtree.Process) error {
	if err := p.jobs.Drop(job, owner); err != nil {
		return err
	}
	for _, r := range p.List() {
		if p.termsOf(r).Exec.Job == job {
			return p.update(r, func() {
				if r.Terms.Exec = (ExecTerms{}); r.Grant.Token != 0 {
					r.Grant, r.Hold = Grant{}, minHold{}
				}
			})
		}
	}
	return nil
}

func (p *Programs) termsOf(r *Record) JobTerms {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Terms
}
