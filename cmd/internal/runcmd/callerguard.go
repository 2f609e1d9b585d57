package runcmd

import (
	"errors"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/runcmd/guard"
)

var errOverdue = errors.New("the calling process has kept the lock beyond its lease or its maximum run time")

// callerGuard is the client.Supervisor of a coprocess.
type callerGuard struct {
	*job
	// granted is not later than the start of the maximum run time.
	granted time.Time
	// guard is nil unless the caller has a lease or a maximum run time.
	guard *guard.Guard
}

// LoggedIn implements client.Supervisor.
func (*callerGuard) LoggedIn(*client.Node) error { return nil }

// Registered implements client.Supervisor.
func (c *callerGuard) Registered(job client.RegisteredJob) error {
	if job.Lease == 0 && c.maxTime == 0 {
		return nil
	}
	terms, err := c.guardTerms(job, c.granted, (*jobtree.Job).AdoptParent)
	if err == nil {
		c.guard, err = guard.Start(terms)
	}
	return err
}

// isTooLate reports whether the caller's kill has begun, so that it can no longer release its lock.
func (c *callerGuard) isTooLate() bool { return c.guard != nil && c.guard.Signalled() }

// release lets the caller continue without its lock. It returns errOverdue if that has come after its time.
func (c *callerGuard) release() error {
	if c.guard == nil {
		return nil
	}
	c.guard.Stop()
	if c.guard.Killed() {
		return errOverdue
	}
	return nil
}
