package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/lockstate"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// Lead takes part in the election of this name, and calls lead when this process becomes the leader. Its
// token is greater than those of all earlier leaders. A receiver should reject requests whose token is smaller than the largest
// that it has seen. With WithAnnounce, others can find the leader by WatchLeader. A standby raises no alert by waiting.
//
// The context of lead ends when the leadership is lost. If it has been lost at any time, Lead takes part in the election again
// as soon as lead has returned, whatever lead returns. Otherwise lead has resigned, and Lead returns its error.
//
// Until ctx ends, Lead waits through outages, for a node daemon that has not started yet, and while a limit is reached (ErrLimit).
// Config.Log gets what it waits for. WithWait limits each wait. Other errors are those of RunLocked.
func Lead(ctx context.Context, name string, lead func(ctx context.Context, token uint64) error, options ...RunOption) error {
	r := newRun(options)
	r.Stands = true
	for {
		a, err := r.stand(ctx, name)
		if err != nil {
			return err
		}
		deposed := false
		err = a.run(ctx, r, func(leading context.Context) error {
			err := lead(leading, a.lock.Token())
			deposed = a.wasLost()
			return err
		})
		if !deposed || ctx.Err() != nil {
			return err
		}
	}
}

// limitPause is the time between two attempts of a candidate that a limit has rejected.
const limitPause = time.Second

// stand is lock for a candidate.
func (r *run) stand(ctx context.Context, name string) (*admission, error) {
	for first := true; ; first = false {
		a, err := r.lock(ctx, name)
		if !errors.Is(err, ErrLimit) || r.Wait >= 0 {
			return a, err
		}
		if first && r.config.Log != nil {
			r.config.Log.Warn("candidate is rejected, and keeps trying", "err", err)
		}
		if !timing.Sleep(ctx, limitPause) {
			return nil, fmt.Errorf("%w; waited for: %w", context.Cause(ctx), err)
		}
	}
}

// wasLost reports whether the lock has been lost since the admission, and before the job gave it up. It does not ask the
// job's context, which ends a moment later.
func (a *admission) wasLost() bool {
	_ = a.lock.Valid() // ends a.held if this process has stood still
	cause := context.Cause(a.held)
	return cause != nil && !errors.Is(cause, ErrUnlocked) && !errors.Is(cause, ErrClosed)
}

// WithAnnounce tells a value of 1 to 512 bytes, such as an address, to the callers of WatchLeader. They see it from the grant
// of the lock, just before Lead or RunLocked calls its function, until the lock is released.
//
// They return ErrInvalid for a name of more than 190 bytes, another mode than EX, several slots, WithMinHold or KeepLocks.
func WithAnnounce(value string) RunOption { return func(r *run) { r.Announced = &value } }

// election is the lock under which the session of a job announces a value.
type election struct {
	lockspace, name string
	// value is nil if the job announces nothing.
	value *string
}

// announcement returns Request.announce for a new lock of a session. A leader states nothing with its other locks: if the servers
// could not store its value yet, they would take it for a job without one.
func (c *Config) announcement(lockspace, name string, mode locks.Mode) []byte {
	e := &c.election
	switch {
	case c.job == gulmv1.JobWait_JOB_WAIT_UNSPECIFIED:
	case e.value == nil:
		return []byte{}
	case lockspace == e.lockspace && name == e.name && mode == lockstate.EX:
		return []byte(*e.value)
	}
	return nil
}
