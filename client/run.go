package client

import (
	"context"
	"fmt"
	"time"

	"lock_gulmd/proto/gulmerr"
)

// DefaultLockspace is where RunLocked and Lead take their locks.
const DefaultLockspace = "jobs"

// TokenVariable is the environment variable in which a command under a lock finds Lock.Token.
const TokenVariable = "GULM_TOKEN"

// answerTimeout is how long the node daemon and the lock servers have to answer, however short the wait for the lock is. It
// covers an election, or a restart of the daemon.
const answerTimeout = 5 * time.Second

// run is how RunLocked takes its lock.
type run struct {
	config    Config
	lockspace string
	join      JoinOptions
	mode      Mode
	// wait is how long to wait for the lock, negative for as long as the context allows.
	wait time.Duration
	// minHold is 0 for none.
	minHold time.Duration
}

// RunOption changes how RunLocked and Lead take their lock.
type RunOption func(*run)

// WithConfig logs in with this Config instead of Config{}.
func WithConfig(cfg Config) RunOption { return func(r *run) { r.config = cfg } }

// WithLockspace takes the lock in another lockspace than DefaultLockspace.
func WithLockspace(name string, opts JoinOptions) RunOption {
	return func(r *run) { r.lockspace, r.join = name, opts }
}

// WithMode takes the lock in another mode than EX: PR lets other readers in.
func WithMode(mode Mode) RunOption { return func(r *run) { r.mode = mode } }

// WithWait limits how long to wait for the lock, the login included: the error wraps ErrTimedOut then. With
// 0 it wraps ErrTryFailed if the lock is not free.
func WithWait(d time.Duration) RunOption { return func(r *run) { r.wait = max(d, 0) } }

// RunLocked takes the lock of this name, calls job, and unlocks. In the whole cluster one job of a name
// runs at a time. Without options it needs nothing but the node daemon on this machine.
//
// The context of job ends when ctx ends, and when the lock is in doubt: job returns soon then. What it
// writes until then is safe, since the lock goes to others only when this machine has been fenced. LockFrom
// returns the lock. Commands that job starts with Command keep the lock should this program be killed.
//
// RunLocked calls job at most once; only what comes before is tried again. It returns nil if job did, and
// the lock was held until then. Other errors are those of job, Dial, Join and Lock. ErrDeadlock: job itself
// wants the lock that it runs under.
func RunLocked(ctx context.Context, name string, job func(ctx context.Context) error, options ...RunOption) error {
	r := run{lockspace: DefaultLockspace, mode: EX, wait: -1}
	for _, option := range options {
		option(&r)
	}
	if held := LockFrom(ctx); held != nil && held.name == name && held.space.name == r.lockspace && held.Mode().conflicts(r.mode) {
		return held.wrap("lock", gulmerr.New(ErrDeadlock, "the job that wants it runs under it"))
	}

	l, err := r.lock(ctx, name)
	if err != nil {
		return err
	}
	return l.run(ctx, r.held(ctx, l, job))
}

// lockKey is the key of the lock in the context of a job.
type lockKey struct{}

// LockFrom returns the lock under which RunLocked runs a job, whose context or one made from it is given.
// It returns nil for other contexts.
func LockFrom(ctx context.Context) *Lock {
	l, _ := ctx.Value(lockKey{}).(*Lock)
	return l
}

// lock logs in and takes the lock. It begins again if the session ends meanwhile.
func (r *run) lock(ctx context.Context, name string) (*Lock, error) {
	if r.wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, r.wait, gulmerr.New(ErrTimedOut, "not obtained within %v", r.wait))
		defer cancel()
	}
	for {
		n, err := Dial(ctx, r.config)
		if err != nil {
			return nil, fmt.Errorf("lock %q in lockspace %q: %w", name, r.lockspace, err)
		}
		l, err := r.lockOn(ctx, n, name)
		if err == nil {
			return l, nil
		}
		ended := endsSession(n.Err())
		_ = n.logoutOfRun(ctx) // err says more
		if !ended || ctx.Err() != nil {
			return nil, err
		}
	}
}

// answerContext bounds one step that needs an answer, unless RunLocked may wait for any time.
func (r *run) answerContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.wait < 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, answerTimeout, gulmerr.New(ErrUnavailable, "no answer within %v", answerTimeout))
}

// lockOn takes the lock in a session.
func (r *run) lockOn(ctx context.Context, n *Node, name string) (*Lock, error) {
	space, err := n.Join(ctx, r.lockspace, r.join)
	if err != nil {
		return nil, err
	}
	if r.wait == 0 {
		return space.TryLock(ctx, name, r.mode)
	}
	return space.Lock(ctx, name, r.mode)
}
