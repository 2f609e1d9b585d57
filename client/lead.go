package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// Lead takes part in the election of this name, and calls lead when this process becomes the leader. Its
// token is greater than those of all earlier leaders: who gets orders from leaders can refuse one with a
// smaller token than it has seen.
//
// The context of lead ends when the leadership is in doubt. If it has been in doubt at any time, Lead takes part in the election again
// as soon as lead has returned, whatever lead returns. Otherwise lead has resigned, and Lead returns its error.
//
// Until ctx ends, Lead waits through outages, for a node daemon that has not started yet, and while a limit is reached (ErrLimit).
// Config.Log gets what it waits for. WithWait limits each wait. Other errors are those of RunLocked.
func Lead(ctx context.Context, election string, lead func(ctx context.Context, token uint64) error, options ...RunOption) error {
	r := newRun(options)
	r.config.stands, r.config.job = true, gulmv1.JobWait_JOB_WAIT_UNLIMITED
	for {
		a, err := r.stand(ctx, election)
		if err != nil {
			return err
		}
		deposed := false
		err = a.run(ctx, r, func(leading context.Context) error {
			err := lead(leading, a.lock.Token())
			deposed = a.wasInDoubt()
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
func (r *run) stand(ctx context.Context, election string) (*admission, error) {
	for first := true; ; first = false {
		a, err := r.lock(ctx, election)
		if !errors.Is(err, ErrLimit) || r.wait >= 0 {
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

// wasInDoubt reports whether the lock has been in doubt since the admission, and before the job gave it up. It does not ask the
// job's context, which ends a moment later.
func (a *admission) wasInDoubt() bool {
	_ = a.lock.Valid() // ends a.held if this process has stood still
	cause := context.Cause(a.held)
	return cause != nil && !errors.Is(cause, ErrUnlocked) && !errors.Is(cause, ErrClosed)
}
