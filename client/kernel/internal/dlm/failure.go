package dlm

import (
	"time"

	"lock_gulmd/proto/gulmerr"
)

// This file has the request of a machine for its own fence.

var errFailedBefore = gulmerr.New(gulmerr.ErrWrongState, "the kernel cannot recover a lockspace, so the previous node daemon has asked for the fence of this machine")

// Err returns why the machine has to be fenced, nil while all is well.
func (c *Controller) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed
}

// fail asks for the fence, also on behalf of the next process, and returns why. The caller holds mu.
func (c *Controller) fail(why error) error {
	c.failed = why
	if session := c.servers.Session(); c.notes.FailedSession != session {
		c.notes.FailedSession, c.notes.FailsAfter = session, 2*c.servers.Expiry()
		if err := c.save(); err != nil {
			c.Log.Warn("failure of the machine is not recorded: a restart would delay the fence", "err", err)
		}
	}
	return why
}

// FailsAfter returns the session in which the machine has asked for its fence, 0 for none, and the silence that expires that session.
func (c *Controller) FailsAfter() (session uint64, silence time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.notes.FailedSession, c.notes.FailsAfter
}
