package dlm

import (
	"errors"
	"io/fs"
	"time"

	"lock_gulmd/proto/gulmerr"
)

// takeOver prepares the DLM if its module is loaded, and goes on with the lockspaces of the process before. After a failure it is
// repeated by catchUp. Until then the kernel only waits, and the node keeps its heartbeats.
func (c *Controller) takeOver() {
	if c.ready.Load() {
		return
	}
	err := c.tryTakeOver()
	c.Waits.Track(waitControl, "the node daemon does not control the kernel's DLM", err)
	if err == nil || c.ctx.Err() != nil {
		return
	}
	if errors.Is(err, gulmerr.ErrInUse) { // a repetition could fall into a restart of the other program
		c.Log.Error("dlm of the kernel is not controlled", "err", err)
		return
	}
	if c.repeatLater(err) {
		c.Log.Error("dlm of the kernel is not controlled, will retry", "err", err)
	}
}

// tryTakeOver sets ready unless it fails, or the module is not loaded. A failure at any point leaves what the next attempt can continue.
func (c *Controller) tryTakeOver() error {
	if _, err := c.Kernel.ReadDir(dlmConfig); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	own, err := c.findOwn()
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.notes.Own = own
	if err := c.prepare(); err != nil {
		return err
	}
	if err := c.restore(); err != nil {
		return err
	}
	c.ready.Store(true)
	if c.failed == nil {
		c.Log.Info("cluster file systems can be mounted")
	}
	return nil
}

// catchUp repeats a takeover or a rescan that has failed. The uevents since then have had no effect.
func (c *Controller) catchUp() {
	c.due = nil
	c.takeOver()
	c.rescan()
	if c.due == nil {
		c.cause = ""
	}
}

// repetition is the state of catchUp. Only Start and the goroutine that handles uevents use it.
type repetition struct {
	// due is nil unless a call is pending.
	due <-chan time.Time
	// cause is the text of the newest failure.
	cause string
}

// repeatLater schedules catchUp. It reports whether the failure differs from the last one, and so is worth a line in the log.
func (r *repetition) repeatLater(err error) (isNew bool) {
	isNew = err.Error() != r.cause
	r.due, r.cause = time.After(retryPause), err.Error()
	return isNew
}
