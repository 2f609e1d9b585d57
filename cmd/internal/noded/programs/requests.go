package programs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/systemd"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// This file is about the programs whose lock the daemon takes itself, in package lines.

// Request is how a program has asked for such a lock. It is zero for an application of the library.
type Request struct {
	// ID is the program's name for it, and Line what it has sent.
	ID   string `json:"id"`
	Line string `json:"line"`
	// Unit is "" unless the program runs one under the lock.
	Unit systemd.Unit `json:"unit,omitempty"`
}

// Grant is what that program may have been told.
type Grant struct {
	Token uint64 `json:"token"`
	Slot  int    `json:"slot"`
	// Lease is 0 for none. Proven is then the node's proof of life when the grant came.
	Lease  time.Duration `json:"lease,omitempty"`
	Proven time.Duration `json:"proven,omitempty"`
}

var errTooLate = errors.New("the kill of the program has begun, so it keeps the lock until it has exited with its children")

// Requested returns the record of a caller's request, nil if there is none or it is over.
func (p *Programs) Requested(c Caller, id string) *Record {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.byID {
		if r.Request.ID == id && id != "" && r.process() == c.Process && r.user() == c.User() && !r.LoggedOut {
			return r
		}
	}
	return nil
}

// IsAlive reports whether a caller has not exited.
func (p *Programs) IsAlive(c Caller) bool { return p.kernel.IsAlive(c.InJob()) }

// IsWaiting reports whether a record is that of a request whose program cannot know of a grant.
func (p *Programs) IsWaiting(r *Record) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Request.ID != "" && r.Grant.Token == 0 && !r.LoggedOut
}

// Waited returns how long ago a program has asked for the lock that it waits for.
func (p *Programs) Waited(r *Record) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x := r.History.Run; x != nil {
		return p.kernel.Uptime() - x.Since
	}
	return 0
}

// GrantOf returns the grant of a request, zero before Begin.
func (p *Programs) GrantOf(r *Record) Grant {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Grant
}

// LockOf names the lock of a job for a message.
func (p *Programs) LockOf(r *Record) string {
	c := p.claimOf(r)
	return fmt.Sprintf("lock %s in lockspace %q", names.QuoteJob(string(c.Lock)), c.Lockspace)
}

// Reserve moves the command of a later Begin into its cgroup, so that the lock is not idle while the kernel does that. Only speed depends
// on it.
func (p *Programs) Reserve(r *Record, kind jobs.Kind) {
	r.ordering.Lock()
	defer r.ordering.Unlock()
	if !r.isForgotten && p.IsWaiting(r) {
		_ = p.jobs.Reserve(jobs.Request{Claim: p.claimOf(r), Kind: kind}) // Begin makes up for a failure
	}
}

// Begin makes a job of the processes that are to work under a grant, and begins the minimum hold. Once it has returned nil, only
// Release or the exit of those processes ends the session.
func (p *Programs) Begin(ctx context.Context, r *Record, kind jobs.Kind, g Grant, hold time.Duration, req *gulmv1.AddJobRequest) error {
	req.Exec, req.Parent = kind == jobs.Exec, kind != jobs.Exec
	job := p.requestFor(r, []string{r.LoginID}, req)
	job.Kind = kind
	_, err := p.addJob(ctx, r, job, g.Token, func() {
		if r.Grant = g; hold != 0 {
			r.Hold = minHold{p.kernel.Uptime(), hold}
		}
	})
	return err
}

// ConfirmJob precedes the repetition of a grant. The process that has recorded it may have exited before the guard knew of its lease.
func (p *Programs) ConfirmJob(ctx context.Context, r *Record) error {
	if p.GrantOf(r).Lease == 0 {
		return nil
	}
	return p.confirmGuard(ctx, p.termsOf(r).Exec.Job)
}

// Withdraw ends the session of a program that knows of no grant. result lacks the lock if that is the one of its login.
func (p *Programs) Withdraw(r *Record, result *gulmv1.Run) {
	p.jobs.Release(r.LoginID, false)
	p.finish(r, result, true)
}

// Release ends the session of a grant, unless its job is being ended. With isUnused no work has begun, so a minimum hold must not keep
// other hosts from it. failure says why the work has failed. It is "" if it has not, or line.NoResult.
func (p *Programs) Release(ctx context.Context, r *Record, isUnused bool, failure string) error {
	result := &gulmv1.Run{Result: gulmv1.RunResult_RUN_RESULT_RELEASED, Token: p.GrantOf(r).Token, Reason: failure}
	if failure != "" && failure != line.NoResult {
		result.Result = gulmv1.RunResult_RUN_RESULT_FAILED
	}
	r.ordering.Lock() // an order comes either before this or too late
	var err error
	switch exec := p.termsOf(r).Exec; {
	case p.hasLoggedOut(r) && p.jobs.Covers(r.LoginID): // it has noted its release, but too late
		err = errTooLate
	case exec.Launcher != "" && !isUnused:
		err = errors.New("the lock of a command is released when its processes have exited")
	case p.endingOf(r).Reason != 0, p.orderOf(r).Reason != 0, !p.jobs.Release(r.LoginID, false):
		err = errTooLate
	case exec.Launcher != "":
		err = p.jobs.Drop(exec.Job, r.process().InJob())
	}
	if err == nil {
		p.finish(r, result, isUnused)
	}
	r.ordering.Unlock()
	if err == nil {
		p.AwaitLogout(ctx, r)
	}
	return err
}

func (p *Programs) finish(r *Record, result *gulmv1.Run, dropsHold bool) {
	p.mu.Lock()
	if x := r.History.Run; x != nil && len(result.GetLock()) == 0 {
		result.Lockspace, result.Lock, result.WaitedMs = x.Lockspace, x.Lock, (p.kernel.Uptime() - x.Since).Milliseconds()
	}
	if !r.LoggedOut {
		p.noteRun(r, result)
	}
	if dropsHold {
		r.Hold = minHold{}
	}
	p.mu.Unlock()
	p.loggedOut(r)
}

// AwaitLogout returns when the session of a program that has logged out has ended, or a working cluster would have ended it.
func (p *Programs) AwaitLogout(ctx context.Context, r *Record) {
	ctx, cancel := context.WithTimeout(ctx, releasePatience)
	defer cancel()
	_ = p.awaitLogout(ctx, r) // its watcher keeps trying
}
