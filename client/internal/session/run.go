package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// DefaultLockspace is where RunLocked and Lead take their locks.
const DefaultLockspace = "jobs"

// TokenVariable is the environment variable in which a command under a lock finds Lock.Token.
const TokenVariable = "GULM_TOKEN"

// ErrHolderFailed says that the lock of a job is not free because a failed node has it, so that no host may be doing the job.
var ErrHolderFailed = job.ErrHolderFailed

// run is how RunLocked takes its lock.
type run struct {
	config    Config
	lockspace string
	join      JoinOptions
	mode      Mode
	// wait is how long to wait for the lock, negative for as long as the context allows.
	wait time.Duration
	// deadline is the end of the current wait, unless wait is negative.
	deadline time.Time
	// minHold is 0 for none.
	minHold time.Duration
	// commandOnly: see WithCommandOnly.
	commandOnly bool
	// maxTime is 0 for none.
	maxTime time.Duration
	// onWait is nil for none.
	onWait func(why string)
	// slots is 1 unless hasSlots.
	slots    int
	hasSlots bool
	// announced is the value of WithAnnounce, nil without that.
	announced *string
	// supervisor is nil for none.
	supervisor Supervisor
	// pool is nil for none.
	pool *SessionPool
}

// RunOption changes how RunLocked and Lead take their lock.
type RunOption func(*run)

// WithConfig logs in with this Config instead of Config{}..
func WithConfig(cfg Config) RunOption { return func(r *run) { r.config = cfg } }

// WithLockspace takes the lock in another lockspace than DefaultLockspace.
func WithLockspace(name string, opts JoinOptions) RunOption {
	return func(r *run) { r.lockspace, r.join = name, opts }
}

// WithMode takes the lock in another mode than EX: PR lets other readers in.
func WithMode(mode Mode) RunOption { return func(r *run) { r.mode = mode } }

// WithWait limits how long to wait for the lock, the login included: the error wraps ErrTimedOut then.
func WithWait(d time.Duration) RunOption { return func(r *run) { r.wait = max(d, 0) } }

// WithOnWait calls f before RunLocked begins to wait for a lock that is not free.
func WithOnWait(f func(why string)) RunOption { return func(r *run) { r.onWait = f } }

// RunLocked takes the lock of this name, calls job, and unlocks.
func RunLocked(ctx context.Context, name string, job func(ctx context.Context) error, options ...RunOption) error {
	r := newRun(options)
	a, err := r.lock(ctx, name)
	if err != nil {
		return err
	}
	return a.run(ctx, r, job)
}

func newRun(options []RunOption) *run {
	r := &run{lockspace: DefaultLockspace, mode: EX, wait: -1, slots: 1}
	for _, option := range options {
		option(r)
	}
	r.config.job = gulmv1.JobWait_JOB_WAIT_LIMITED
	if r.wait < 0 {
		r.config.job = gulmv1.JobWait_JOB_WAIT_UNLIMITED
	}
	return r
}

// isCandidate reports whether the job takes part in an election.
func (r *run) isCandidate() bool { return r.config.stands || r.announced != nil }

// check returns what is wrong with the name of a job or with its options.
func (r *run) check(name string) error {
	switch {
	case r.slots < 1 || r.slots > names.MaxSlots:
		return gulmerr.New(ErrInvalid, "%d slots: want 1 to %d", r.slots, names.MaxSlots)
	case r.slots > 1 && r.isCandidate():
		return gulmerr.New(ErrInvalid, "an election has one leader, so it cannot have %d slots", r.slots)
	case r.mode != EX && r.config.stands:
		return gulmerr.New(ErrInvalid, "an election has one leader, so it needs mode EX, not %v", r.mode)
	case r.maxTime < 0:
		return gulmerr.New(ErrInvalid, "the maximum time is %v: want more than 0, or 0 for no limit", r.maxTime)
	case r.slots == 1 && r.announced == nil:
		return checkUnreserved(name)
	case r.mode != EX:
		return gulmerr.New(ErrInvalid, "slots and announcements need mode EX, not %v", r.mode)
	case r.config.OnEnd == KeepLocks: // the next process would not ask for the same names
		return gulmerr.New(ErrInvalid, "slots and announcements cannot be combined with KeepLocks")
	case r.announced == nil:
	case *r.announced == "" || len(*r.announced) > names.MaxAnnounced:
		return gulmerr.New(ErrInvalid, "the value to announce has %d bytes: want 1 to %d", len(*r.announced), names.MaxAnnounced)
	case r.minHold != 0:
		return gulmerr.New(ErrInvalid, "a leader that announces a value cannot have a minimum hold: watchers would see it after its end")
	}
	return checkDerivable(name)
}

// checkDerivable returns an error unless a name is valid for slots and elections.
func checkDerivable(name string) error {
	if name == "" || len(name) > names.MaxJobName {
		return gulmerr.New(ErrInvalid, "the name has %d bytes: want 1 to %d", len(name), names.MaxJobName)
	}
	return checkUnreserved(name)
}

func checkUnreserved(name string) error {
	if names.IsReserved(name) {
		return gulmerr.New(ErrInvalid, "the name is reserved for slots and announcements")
	}
	return nil
}

// lockError adds the lock of a job to an error.
func lockError(lockspace, name string, err error) error {
	return fmt.Errorf("lock %q in lockspace %q: %w", name, lockspace, err)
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
	wrap := func(err error) error { return lockError(r.lockspace, name, err) }
	if err := r.check(name); err != nil {
		return nil, wrap(err)
	}
	if runsUnder(ctx, r.lockspace, name, r.mode) {
		return nil, wrap(gulmerr.New(ErrDeadlock, "the requesting job already holds it"))
	}
	r.deadline = time.Now().Add(r.wait)
	r.config.election = election{r.lockspace, name, r.announced}
	r.config.run = &gulmv1.Run{Lockspace: []byte(r.lockspace), Lock: []byte(name)}
	login, cancel := r.answerContext(ctx)
	defer cancel()
	for {
		n, err := r.logIn(login)
		if err != nil {
			return nil, wrap(err)
		}
		a, err := r.lockOn(ctx, login, n, name)
		if !stream.EndsSession(err) && !errors.Is(err, ErrLeaseExpired) {
			return a, err
		}
		if login.Err() != nil {
			return nil, fmt.Errorf("%w: %w", context.Cause(login), err)
		}
	}
}

// lockOn takes the lock in a new session, and ends the session if it does not.
func (r *run) lockOn(ctx, login context.Context, n *Node, name string) (a *admission, err error) {
	defer func() { // also after a panic of onWait
		if a != nil {
			return
		}
		r.noteSkipped(n, name, err)
		leave := login
		if r.wait == 0 {
			leave = ctx // without a node daemon, a logout that is given up gets the machine fenced
		}
		leave, cancel := n.briefIfLocal(leave)
		defer cancel()
		_ = n.logoutOfRun(leave) // err says more
	}()
	if err := r.tellLogin(n); err != nil {
		return nil, startsOver{err}
	}
	asking, stop := r.extendForLatency(ctx, login, n)
	defer stop()
	space, err := r.joinOn(asking, n)
	if err != nil {
		return nil, err
	}
	l, err := r.try(asking, space, name, r.wait == 0 || r.onWait != nil)
	if r.wait != 0 && errors.Is(err, ErrTryFailed) {
		if r.onWait != nil {
			r.onWait(err.Error())
		}
		l, err = r.await(ctx, space, name)
	}
	if err != nil {
		return nil, err
	}
	return r.admit(ctx, l)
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
	r.noteGrant(ctx, l)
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

// awaitValid begins the minimum hold time and returns the lock's context. It begins again if the lock was in doubt meanwhile.
func (r *run) awaitValid(ctx context.Context, l *Lock) (context.Context, error) {
	for {
		waiting, cancel := r.answerContext(ctx)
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

// answerContext bounds a step that needs an answer by the rest of the wait, or job.AnswerTimeout if that is longer, unless RunLocked may wait for any time.
func (r *run) answerContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.wait < 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, max(time.Until(r.deadline), job.AnswerTimeout), r.noAnswer())
}

func (r *run) noAnswer() error {
	return noAnswer{within: max(r.wait, job.AnswerTimeout), waited: r.wait > 0}
}

// extendForLatency returns the context for the attach, the join and the first request. It outlasts login by the time that these
// take at the latency which the login has shown.
func (r *run) extendForLatency(ctx, login context.Context, n *Node) (context.Context, context.CancelFunc) {
	if r.wait < 0 {
		return context.WithCancel(ctx)
	}
	deadline, _ := login.Deadline()
	return context.WithDeadlineCause(ctx, deadline.Add(n.core.Servers.Allow(0, 2)), r.noAnswer())
}

// noAnswer is the error of a step that the node daemon or the lock servers have not answered in time.
type noAnswer struct {
	within time.Duration
	waited bool
}

func (e noAnswer) Error() string { return fmt.Sprintf("no lock service within %v", e.within) }

func (e noAnswer) Is(target error) bool {
	return target == ErrUnavailable || target == context.DeadlineExceeded || e.waited && target == ErrTimedOut
}

// joinOptions puts the lease of a leases-only cluster in the place of the default policy, which such a cluster rejects.
func (r *run) joinOptions(n *Node) JoinOptions {
	join := r.join
	if n.core.ClusterLease() > 0 && join.Policy == PolicyFence && join.Lease == 0 {
		join.Policy, join.Lease = PolicyLease, n.core.ClusterLease()
	}
	return join
}

// joinOn joins the lockspace in a session.
func (r *run) joinOn(ctx context.Context, n *Node) (*Lockspace, error) {
	if space, joined := n.Lockspace(r.lockspace); joined { // the session is from the pool
		return space, nil
	}
	space, err := n.Join(ctx, r.lockspace, r.joinOptions(n))
	if errors.Is(err, gulmerr.ErrLease) && r.join.Policy == PolicyLease && r.join.Lease < n.Expiry() {
		return nil, fmt.Errorf("%w: the lease must be at least %v, the expiry time of the cluster", err, n.Expiry())
	}
	if n.core.ClusterLease() > 0 && errors.Is(err, gulmerr.ErrLease) {
		return nil, fmt.Errorf("%w: the lease must be at most %v, the cluster_lease of this cluster, and exactly that in lockspace %q", err, n.core.ClusterLease(), DefaultLockspace)
	}
	if n.core.ClusterLease() > 0 && errors.Is(err, gulmerr.ErrNoFence) {
		rejected := gulmerr.New(gulmerr.ErrNoFence, "%v: the cluster has leases only, of up to %v", err, n.core.ClusterLease())
		rejected.Meta = map[string]string{gulmerr.MetaClusterLease: n.core.ClusterLease().String()}
		return nil, rejected
	}
	return space, err
}

// await waits for a lock that was not free.
func (r *run) await(ctx context.Context, space *Lockspace, name string) (*Lock, error) {
	if r.wait < 0 {
		return r.queue(ctx, space, name)
	}
	waiting, cancel := context.WithDeadline(ctx, r.deadline)
	defer cancel()
	l, err := r.queue(waiting, space, name)
	if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		return l, err
	}
	// A request that is not granted looks the same whether the lock is still held or the servers have gone.
	asking, cancel := r.answerContext(ctx)
	defer cancel()
	l, err = r.try(asking, space, name, true)
	if taken := (*job.TakenError)(nil); errors.As(err, &taken) {
		taken.Kind, taken.What = ErrTimedOut, fmt.Sprintf("not obtained within %v", r.wait)
		return nil, lockError(r.lockspace, name, taken)
	}
	return l, err
}

// try is tryLock for the lock of a job, or for one of its slots.
func (r *run) try(ctx context.Context, space *Lockspace, name string, shown bool) (*Lock, error) {
	if r.slots > 1 {
		return trySlots(ctx, space, names.Slots(name, r.slots), shown)
	}
	if r.isCandidate() { // the owner marks it as a leader, which runs long by design
		return tryLock(ctx, space, name, r.mode, shown, WithOwner(names.StandbyOwner))
	}
	return tryLock(ctx, space, name, r.mode, shown)
}

// queue is Lock for the same.
func (r *run) queue(ctx context.Context, space *Lockspace, name string) (*Lock, error) {
	switch {
	case r.slots > 1:
		return awaitSlot(ctx, space, names.Slots(name, r.slots))
	case r.isCandidate():
		return space.Lock(ctx, name, r.mode, WithOwner(names.StandbyOwner))
	}
	return space.Lock(ctx, name, r.mode)
}

// tryLock is TryLock for a job. If the lock is not free the error is a *job.TakenError, or wraps ErrDeadlock if waiting cannot help.
// With shown, the error will be read, which is worth one more call for the names of the processes.
func tryLock(ctx context.Context, space *Lockspace, name string, mode Mode, shown bool, options ...Option) (*Lock, error) {
	l, err := space.TryLock(ctx, name, mode, options...)
	if !errors.Is(err, ErrTryFailed) {
		return l, err
	}
	ctx, cancel := context.WithTimeout(ctx, space.node.core.Servers.Allow(job.ExplainTimeout, 2))
	defer cancel()
	holders := holdersAgainst(ctx, space, name, mode)
	if len(holders) == 0 && mode != EX { // it queues behind a request that may wait for any holder
		mode = EX
		holders = holdersAgainst(ctx, space, name, mode)
	}
	if runsUnder(ctx, space.name, name, mode) || space.node.jobs.IsEnclosedBy(ctx, holders) {
		err = gulmerr.New(ErrDeadlock, "this process belongs to the job that holds it")
	} else {
		err = takenError(ctx, space, "not free", holders, shown)
	}
	return nil, lockError(space.name, name, err)
}

// takenError says who has the lock of a job. shown is as for tryLock.
func takenError(ctx context.Context, space *Lockspace, what string, holders []*gulmv1.Holder, shown bool) error {
	taken := &job.TakenError{Kind: ErrTryFailed, What: what, Holders: holders, Unsure: len(holders) == 0 && ctx.Err() != nil}
	if shown && len(taken.Holders) > 0 {
		var sessions []uint64
		for _, h := range taken.Holders {
			sessions = append(sessions, h.GetSession())
		}
		members := space.core.AskMembers(ctx, "list processes", sessions...)
		taken.Describe(members, space.node.core.ClusterLease() > 0)
		taken.Unsure = members == nil && space.node.core.ClusterLease() > 0
	}
	return taken
}

// holdersAgainst is queryHolders for a caller that can do without the answer.
func holdersAgainst(ctx context.Context, space *Lockspace, name string, mode Mode) []*gulmv1.Holder {
	holders, _ := queryHolders(ctx, space, name, mode)
	return holders
}

// queryHolders returns the holders whose mode conflicts with the given one. If there are any, the error is ErrTryFailed.
func queryHolders(ctx context.Context, space *Lockspace, name string, mode Mode) ([]*gulmv1.Holder, error) {
	query := &gulmv1.Request{Op: gulmv1.Op_OP_QUERY, Name: []byte(name), Mode: gulmv1.Mode(mode)}
	reply, err := space.core.Ask(ctx, query, gulmv1.Outcome_OUTCOME_GRANTED, nil)
	return reply.GetHolders(), err
}
