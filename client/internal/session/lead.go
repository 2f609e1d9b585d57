package session

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/job"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// Lead takes part in the election of this name, and calls lead when this process becomes the leader.
func Lead(ctx context.Context, name string, lead func(ctx context.Context, token uint64) error, options ...RunOption) error {
	r := newRun(options)
	r.config.stands, r.config.job = true, gulmv1.JobWait_JOB_WAIT_UNLIMITED
	for {
		a, err := r.stand(ctx, name)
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
func (r *run) stand(ctx context.Context, name string) (*admission, error) {
	for first := true; ; first = false {
		a, err := r.lock(ctx, name)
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

// WithAnnounce tells a value of 1 to 512 bytes, such as an address, to the callers of WatchLeader.
func WithAnnounce(value string) RunOption { return func(r *run) { r.announced = &value } }

// announce writes the announcement into as many value blocks as it needs. The names are new, and no watcher asks for one before the
// last is held, so no request here waits. The locks end with the session.
func (r *run) announce(ctx context.Context, leader *Lock) error {
	if r.announced == nil {
		return nil
	}
	ctx, cancel := r.answerContext(ctx)
	defer cancel()
	space, session := leader.space, leader.space.node.Session()
	rest := job.EncodeAnnouncement(leader.Token(), *r.announced)
	for part := 1; len(rest) > 0; part++ {
		l, err := space.Lock(ctx, names.JobPart(leader.name, session, part), EX, Value)
		if err != nil {
			return err
		}
		size := min(len(l.Value()), len(rest))
		if err := writePart(ctx, l, rest[:size]); err != nil {
			return err
		}
		rest = rest[size:]
	}
	_, err := space.Lock(ctx, names.Announced(leader.name, session), EX)
	return err
}

// writePart writes the value block of a lock that is held in EX, until it reads the value back or ctx ends. A write that was under
// way during possible log loss succeeds, but only invalidates the block.
func writePart(ctx context.Context, l *Lock, value []byte) error {
	for {
		l.SetValue(value)
		if err := l.Convert(ctx, EX, Value); err != nil {
			return err
		}
		reader, err := l.space.Lock(ctx, l.name, NL, Value)
		if err != nil {
			return err
		}
		stored := reader.Value()
		reader.giveUp()
		if bytes.HasPrefix(stored, value) {
			return nil
		}
	}
}
