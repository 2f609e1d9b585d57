package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/joblock"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
)

// DefaultLockspace is where RunLocked and Lead take their locks: "jobs".
const DefaultLockspace = names.JobsLockspace

// TokenVariable is GULM_TOKEN, the environment variable in which a command under a lock finds Lock.Token.
const TokenVariable = names.TokenVariable

// ErrHolderFailed says that the lock of a job is not free because a failed node has it, so that no host may be doing the job.
var ErrHolderFailed = joblock.ErrHolderFailed

// run is how RunLocked takes its lock.
type run struct {
	joblock.Terms
	config Config
	join   JoinOptions
	// commandOnly: see WithCommandOnly.
	commandOnly bool
	// hasSlots: Slots was given.
	hasSlots bool
}

// RunOption changes how RunLocked and Lead take their lock.
type RunOption func(*run)

// WithConfig logs in with this Config instead of Config{}.
func WithConfig(cfg Config) RunOption { return func(r *run) { r.config = cfg } }

// WithLockspace takes the lock in another lockspace than DefaultLockspace.
func WithLockspace(name string, opts JoinOptions) RunOption {
	return func(r *run) { r.Lockspace, r.join = name, opts }
}

// WithMode takes the lock in another mode than EX: PR lets other readers in. Lead returns ErrInvalid for that.
func WithMode(mode Mode) RunOption { return func(r *run) { r.Mode = gulmv1.Mode(mode) } }

// WithWait limits how long to wait for the lock, the login included: the error wraps ErrTimedOut then. With
// 0 it wraps ErrTryFailed if the lock is not free. Either also wraps ErrHolderFailed if a failed node has the lock.
//
// If the node daemon or the lock servers do not answer, so that it is unknown whether others hold the lock, the error wraps
// ErrUnavailable; test for that first, since it also wraps ErrTimedOut unless d is 0. They always have five seconds to answer, so
// the call can take some seconds longer than d, and more on a slow network.
func WithWait(d time.Duration) RunOption { return func(r *run) { r.Wait = max(d, 0) } }

// WithOnWait calls f before RunLocked begins to wait for a lock that is not free. why is one line for display, which names
// the lock and its holders.
func WithOnWait(f func(why string)) RunOption { return func(r *run) { r.OnWait = f } }

// RunLocked takes the lock of this name, calls job, and unlocks. In the whole cluster one job of a name
// runs at a time. Without options it needs nothing but the node daemon on this machine.
//
// The context of job ends when ctx ends, and when the lock is lost: job returns soon then. What it
// writes until then is safe, since the lock goes to others only when this machine has been fenced. LockFrom
// returns the lock. Commands that job starts with Command keep the lock should this program be killed.
//
// A leases-only cluster fences no machine. There the default policy, PolicyFence, stands for PolicyLease with the cluster's lease.
// Under any lease, the node daemon ends this whole program with its descendants if job has not returned when the lease is about to
// expire. A job that returns within a second after the end of its context is never signalled. Nothing can end a program that logs in
// without the node daemon, so that must check the fencing token.
//
// RunLocked calls job at most once; only what comes before is tried again. It returns nil if job did, and
// the lock was held until then. Other errors are those of job, Dial, Join and Lock. ErrNotConfirmed: job has run, but its write of a
// value block may be lost. ErrDeadlock: job, or one of its
// processes, wants a lock that it or an enclosing job runs under.
//
// job does not start while the lock is lost. If job panics or calls runtime.Goexit, that continues and Config.OnEnd applies:
// with ReleaseLocks the lock is released, and otherwise the session ends as by Node.Close, so that the lock stays until the process
// exits. With KeepLocks, a failure before job has started leaves an inherited lock with the node.
//
// With a node daemon, it returns within a second after ctx has ended and job has returned. Killing commands can add one second. Two are
// added with FenceNode, and if the write of a value block or the release of a Persistent lock is unconfirmed.
func RunLocked(ctx context.Context, name string, job func(ctx context.Context) error, options ...RunOption) error {
	r := newRun(options)
	a, err := r.lock(ctx, name)
	if err != nil {
		return err
	}
	return a.run(ctx, r, job)
}

func newRun(options []RunOption) *run {
	r := &run{Terms: joblock.Terms{Lockspace: DefaultLockspace, Mode: gulmv1.Mode_MODE_EX, Wait: -1, Slots: 1}}
	for _, option := range options {
		option(r)
	}
	return r
}

// check returns what is wrong with the name of a job or with its options.
func (r *run) check() error {
	if r.config.OnEnd == KeepLocks && (r.Slots > 1 || r.Announced != nil) { // the next process would not ask for the same names
		return gulmerr.New(ErrInvalid, "slots and announcements cannot be combined with KeepLocks")
	}
	return r.Check()
}

// locksKey is the key in the context of a job for its lock, followed by those of the enclosing jobs.
type locksKey struct{}

func locksFrom(ctx context.Context) []*Lock {
	locks, _ := ctx.Value(locksKey{}).([]*Lock)
	return locks
}

func withLock(ctx context.Context, l *Lock) context.Context {
	return context.WithValue(ctx, locksKey{}, append([]*Lock{l}, locksFrom(ctx)...))
}

// LockFrom returns the lock under which RunLocked runs a job, whose context or one made from it is given.
// It returns nil for other contexts.
func LockFrom(ctx context.Context) *Lock {
	if locks := locksFrom(ctx); len(locks) > 0 {
		return locks[0]
	}
	return nil
}

// runsUnder reports whether the job of ctx, or an enclosing one, holds a lock in a mode that conflicts with the given one.
func runsUnder(ctx context.Context, lockspace, name string, mode Mode) bool {
	return slices.ContainsFunc(locksFrom(ctx), func(l *Lock) bool {
		return l.Name() == name && l.Lockspace().name == lockspace && locks.Mode(l.Mode()).Conflicts(locks.Mode(mode))
	})
}

// lock logs in and takes the lock. It begins again if the session or the lease ends meanwhile.
func (r *run) lock(ctx context.Context, name string) (*admission, error) {
	r.Name, r.Began = name, time.Now()
	if err := r.check(); err != nil {
		return nil, r.Wrap(err)
	}
	if runsUnder(ctx, r.Lockspace, name, Mode(r.Mode)) {
		return nil, r.Wrap(gulmerr.New(ErrDeadlock, "the requesting job already holds it"))
	}
	r.config.job, r.config.run, r.config.first = r.JobWait(), r.Run(), r.first(ctx)
	r.config.stands, r.config.election = r.Stands, election{r.Lockspace, name, r.Announced}
	r.config.nested = len(locksFrom(ctx)) > 0
	login, cancel := r.AnswerContext(ctx)
	defer cancel()
	for {
		dialed := time.Now()
		n, err := Dial(login, r.config)
		if r.isDrained(err) {
			if err = r.AwaitResume(ctx); err == nil {
				continue
			}
		}
		if err != nil {
			return nil, r.Wrap(err)
		}
		a, err := r.lockOn(ctx, login, n, dialed)
		if !joblock.StartsOver(err) {
			return a, err
		}
		if login.Err() != nil {
			return nil, fmt.Errorf("%w: %w", context.Cause(login), err)
		}
	}
}

// isDrained reports whether a login has failed for a drain of the node, whose daemon may be stopped.
func (r *run) isDrained(login error) bool {
	isAway := errors.Is(login, ErrUnavailable) && len(r.config.Servers) == 0
	return errors.Is(login, ErrTryFailed) || isAway && host.IsDrained(job.FindSocket(r.config.Socket))
}

// first returns the requests that the login carries: those that Join and the first attempt for the lock are going to make.
func (r *run) first(ctx context.Context) []*gulmv1.Request {
	// A cache changes the request for the lock, and a login that is given up would release an inherited one.
	if r.join.Cache != nil || r.config.OnEnd != ReleaseLocks || r.join.check(r.Lockspace) != nil {
		return nil
	}
	return r.First(r.join.request(r.Lockspace), r.queuesFirst(ctx))
}

// queuesFirst reports whether the request may wait without an earlier try. That finds a deadlock with an enclosing job, and a limited
// wait could be over before this process has a call for the request.
func (r *run) queuesFirst(ctx context.Context) bool { return r.Wait < 0 && len(locksFrom(ctx)) == 0 }

// lockOn takes the lock in a new session, and ends the session if it does not.
func (r *run) lockOn(ctx, login context.Context, n *Node, dialed time.Time) (a *admission, err error) {
	defer func() { // also after a panic of onWait
		if a != nil {
			return
		}
		r.noteSkipped(n, err)
		leave := login
		if r.Wait == 0 {
			leave = ctx // without a node daemon, a logout that is given up gets the machine fenced
		}
		leave, cancel := n.briefIfLocal(leave)
		defer cancel()
		_ = n.logoutOfRun(leave) // err says more
	}()
	deadline, _ := login.Deadline()
	asking, stop := r.Until(ctx, deadline.Add(n.core.Servers.Allow(0, 2))) // the time that two more answers take at the latency of the login
	defer stop()
	space, err := n.Join(asking, r.Lockspace, r.joinOptions(n))
	if err != nil {
		return nil, joblock.ExplainJoin(err, r.join.Lease, n.Expiry(), n.core.ClusterLease())
	}
	n.core.Mu.Lock()
	first := n.core.Pipe.NextFirst()
	n.core.Mu.Unlock()
	// Dial waits out an outage. The lease of a grant that has come before it may have ended in log entries that are lost.
	if lease := space.core.Lease(); lease != 0 && first.GetToken() != 0 && time.Since(dialed) >= lease {
		return nil, ErrLeaseExpired
	}
	t := &taker{space: space, terms: &r.Terms}
	if err := r.Take(ctx, asking, t, r.queuesFirst(ctx) && first.GetOutcome() == gulmv1.Outcome_OUTCOME_QUEUED); err != nil {
		return nil, err
	}
	if t.lock.Token() != first.GetToken() && space.core.Lease() == 0 { // else the node daemon has seen it, or is about to get a job
		n.jobs.NoteRun(ctx, runOf(t.lock))
	}
	return r.admit(ctx, t.lock)
}

// admission is a lock under which a job may start now.
type admission struct {
	lock *Lock
	// held is the lock's context.
	held context.Context
	// lease is that of the lockspace, 0 for none.
	lease time.Duration
}

// admit does all that can take time between the grant and the job, and returns while the lock is valid. After an error the lock is
// given up.
func (r *run) admit(ctx context.Context, l *Lock) (*admission, error) {
	lease := l.Lockspace().core.Lease()
	held, err := r.prepare(ctx, l)
	if err == nil {
		return &admission{lock: l, held: held, lease: lease}, nil
	}
	l.use.GiveUp()
	if r.daemonHolds(l) {
		l.dropUnusedHold() // the daemon may have recorded it without an answer
	}
	return nil, err
}

// prepare makes the requests that follow the grant, and returns the lock's context.
func (r *run) prepare(ctx context.Context, l *Lock) (context.Context, error) {
	if err := r.awaitWithdrawal(ctx, l); err != nil {
		return nil, err
	}
	return r.awaitValid(ctx, l)
}

// awaitValid begins the minimum hold time and returns the lock's context. It begins again if the lock was lost meanwhile.
func (r *run) awaitValid(ctx context.Context, l *Lock) (context.Context, error) {
	for {
		waiting, cancel := r.AnswerContext(ctx)
		err := l.Lockspace().node.core.Live.Wait(waiting)
		cancel()
		if err != nil {
			return nil, l.use.Wrap("lock", err)
		}
		held := l.Context()
		if err := r.setHold(ctx, l); err != nil {
			return nil, l.use.Wrap("hold", err)
		}
		switch err := l.Valid(); {
		case err == nil && held.Err() == nil:
			return held, nil
		case err != nil && !errors.Is(err, ErrLost):
			return nil, l.use.Wrap("lock", err)
		}
	}
}

// joinOptions puts the lease of a leases-only cluster in the place of the default policy, which such a cluster rejects.
func (r *run) joinOptions(n *Node) JoinOptions {
	join := r.join
	if n.core.ClusterLease() > 0 && join.Policy == PolicyFence && join.Lease == 0 {
		join.Policy, join.Lease = PolicyLease, n.core.ClusterLease()
	}
	return join
}
