package runcmd

import (
	"context"
	"errors"
	"os"
	"time"

	"lock_gulmd/client/daemon"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/timing"
)

var (
	errOverdue = errors.New("the calling process has kept the lock beyond its lease or its maximum run time")
	// The kernel delivers no SIGKILL to the init of a PID namespace from inside it.
	errCallerIsInit = errors.New("the calling process is PID 1 of its container, so its guard could not kill it when its lease expires: " +
		"start the container with an init process, as with docker run --init")
)

// callerGuard is the daemon.Supervisor of a coprocess.
type callerGuard struct {
	*job
	// granted is not later than the start of the maximum run time.
	granted time.Time
	// guard is nil unless the caller has a lease or a maximum run time.
	guard *Guard
	// spares is nil in a coprocess for one lock. spare is nil, or the guard for a grant that has not come yet.
	spares *spareGuards
	spare  *Guard
}

// LoggedIn implements daemon.Supervisor.
func (c *callerGuard) LoggedIn(n *daemon.Node) error {
	if c.mayWait() {
		n.PrepareJob(true)
	}
	if c.spare != nil || c.lease == 0 && n.ClusterLease() == 0 {
		return nil
	}
	if c.spare = c.spares.take(); c.spare == nil && c.mayWait() {
		c.spare = newSpare()
	}
	return nil
}

// Registered implements daemon.Supervisor.
func (c *callerGuard) Registered(job daemon.RegisteredJob) error {
	if job.Lease == 0 && c.maxTime == 0 {
		return nil
	}
	if job.Lease != 0 && os.Getppid() == 1 {
		return errCallerIsInit
	}
	terms, err := c.guardTerms(job, c.granted, (*jobtree.Job).AdoptParent)
	if err == nil {
		c.guard, err = Start(terms, c.spare)
		c.spare = nil
	}
	return err
}

// keep replaces a guard that exits, until ctx ends.
func (c *callerGuard) keep(ctx context.Context) {
	for c.guard != nil && timing.Sleep(ctx, RevivePeriod) {
		c.guard.Revive()
	}
	<-ctx.Done()
}

// leave precedes an exit without a release. It waits until a guard can be started, if the job has lost its own.
func (c *callerGuard) leave() {
	for c.guard != nil && !c.guard.Leave() {
		time.Sleep(RevivePeriod)
	}
}

// isTooLate reports whether the caller's kill has begun, so that it can no longer release its lock.
func (c *callerGuard) isTooLate() bool { return c.guard != nil && c.guard.Killed() }

// release lets the caller continue without its lock. It returns errOverdue if that has come after its time.
func (c *callerGuard) release() error {
	if c.guard == nil {
		return nil
	}
	rests := c.spares != nil && c.guard.rest()
	if !rests {
		c.guard.Stop()
	}
	killed := c.guard.Killed()
	if rests && !killed {
		c.spares.put(c.guard)
	} else {
		c.guard.Discard()
	}
	if killed {
		return errOverdue
	}
	return nil
}
