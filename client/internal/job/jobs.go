package job

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

// reapTimeout is how long RunLocked waits for the kill of commands whose context has ended. They keep the lock in any case.
const reapTimeout = time.Second

// Jobs are the commands of one call of RunLocked.
type Jobs struct {
	Terms
	session *Session
	lock    Lock
	// outer are those of the enclosing call of RunLocked, nil for none.
	outer *Jobs
	// firstStart returns the time of its first call, from which MaxTime counts.
	firstStart func() time.Time
	// ending is closed when the function of RunLocked has returned.
	ending chan struct{}
	// registered: the node daemon has been told of a Command.
	registered atomic.Bool

	mu sync.Mutex
	// started has at least the commands that keep the lock, also those of inner calls. The others are removed when it has grown to pruneAt.
	started map[*command]bool
	pruneAt int
}

// jobsKey is the key of the jobs in the context of RunLocked's function.
type jobsKey struct{}

// Begin returns the jobs under a lock, and a context from which From gets them.
func Begin(ctx context.Context, s *Session, l Lock, terms Terms) (context.Context, *Jobs) {
	j := &Jobs{Terms: terms, session: s, lock: l, outer: From(ctx), ending: make(chan struct{}), started: map[*command]bool{}}
	j.firstStart = sync.OnceValue(time.Now)
	s.current.Store(j)
	return context.WithValue(ctx, jobsKey{}, j), j
}

// From returns the innermost jobs of a context, nil for none.
func From(ctx context.Context) *Jobs {
	j, _ := ctx.Value(jobsKey{}).(*Jobs)
	return j
}

// isRelease reports whether Unlock or Logout is the cause with which a command's context has ended.
func (j *Jobs) isRelease(cause error) bool {
	for ; j != nil; j = j.outer {
		if j.lock.IsUnlock(cause) || errors.Is(cause, live.ErrClosed) && j.session.loggedOut.Load() {
			return true
		}
	}
	return false
}

// checkLocks returns an error if the lock of these jobs or of enclosing ones is in doubt or lost. One that the application has released
// itself protects no command any more.
func (j *Jobs) checkLocks() error {
	for ; j != nil; j = j.outer {
		err := j.lock.Valid()
		released := errors.Is(err, gulmerr.ErrNotHeld) || j.isRelease(err)
		if err != nil && !released {
			return j.lock.Wrap("start a command under lock", err)
		}
	}
	return nil
}

// isDoubt reports whether a command whose context has ended with a cause is killed for the state of its locks, and not at the
// application's request.
func (j *Jobs) isDoubt(cause error) bool {
	if errors.Is(cause, live.ErrLost) { // the doubt may be over by now
		return true
	}
	err := j.checkLocks()
	return err != nil && !errors.Is(err, live.ErrClosed)
}

// ask makes a call to the node daemon, and repeats it while the daemon is away. It needs neither a master nor the session.
func (j *Jobs) ask(ctx context.Context, call func(gulmv1.LocalServiceClient) error) error {
	n := j.session
	for pause := (route.Pauses{Min: jobPeriod, Max: killAnswer}); ; {
		conn, err := n.Servers.Connect(route.Way{Addr: n.Socket})
		if err != nil {
			return err
		}
		err = gulmerr.FromStatus(call(gulmv1.NewLocalServiceClient(conn)))
		_ = conn.Close()
		if !errors.Is(err, gulmerr.ErrUnavailable) || !pause.Wait(ctx) {
			return err
		}
	}
}

// describe adds the locks that a job keeps to its request, and the shortest of their leases.
func (j *Jobs) describe(req *gulmv1.AddJobRequest) {
	req.LoginId, req.CommandOnly, req.LeaseMs, req.OuterLoginIds = j.session.LoginID, j.Only, j.Lease.Milliseconds(), nil
	req.Lockspace, req.Lock, req.Token = []byte(j.Lockspace), []byte(j.Lock), j.Token
	if req.GetFunction() { // enclosing ones have said that themselves, and the maximum run time is for commands
		return
	}
	req.MaxTimeMs = j.timeLeftMs()
	for outer := j.outer; outer != nil; outer = outer.outer {
		n := outer.session
		if !n.Local || outer.Only && !j.Only {
			continue
		}
		req.OuterLoginIds = append(req.OuterLoginIds, n.LoginID)
		if ms := outer.Lease.Milliseconds(); ms != 0 && (req.LeaseMs == 0 || ms < req.LeaseMs) {
			req.LeaseMs = ms
		}
		if !req.GetExec() {
			outer.registered.Store(true)
		}
	}
}

var errOldDaemon = gulmerr.New(gulmerr.ErrVersion, "the running node daemon is older than %s: upgrade gulm_noded", transport.OldestRelease)

// errNoDaemon rejects a job that nothing would track, or end before its lease does.
var errNoDaemon = gulmerr.New(gulmerr.ErrInvalid, "a job needs the node daemon: run gulm_noded on this machine, and leave Config.Servers empty")

var errUnguarded = gulmerr.New(gulmerr.ErrVersion, "the running node daemon is older than 0.7.0, and has no guard for a lease: restart gulm_noded")

// add tells the node daemon about a job.
func (j *Jobs) add(ctx context.Context, req *gulmv1.AddJobRequest) (reply *gulmv1.AddJobReply, err error) {
	n := j.session
	for kept := j; kept != nil; kept = kept.outer { // a command keeps the locks of enclosing runs too
		if !kept.session.Local && !req.GetFunction() {
			return nil, errNoDaemon
		}
	}
	j.describe(req)
	asking, cancel := context.WithTimeout(ctx, timing.JobAnswer)
	defer cancel()
	addJob := func(daemon gulmv1.LocalServiceClient) (err error) {
		reply, err = daemon.AddJob(asking, req)
		return err
	}
	// The lock is idle meanwhile, and a new connection costs more than the call.
	if err = n.askAttached(addJob); errors.Is(err, gulmerr.ErrUnavailable) {
		err = j.ask(asking, addJob)
	}
	switch {
	case ctx.Err() != nil && err != nil:
		return nil, context.Cause(ctx)
	case asking.Err() != nil && err != nil:
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "no answer from the node daemon within %v: %v", timing.JobAnswer, err)
	case err != nil:
		return nil, err
	case !reply.GetEnforcesTerms(): // it has ignored a part of the request
		err = errOldDaemon
	case req.GetLeaseMs() != 0 && !reply.GetGuardsLeases():
		err = errUnguarded
	default:
		return reply, nil
	}
	j.drop(ctx, reply.GetJob())
	return nil, err
}

// AddFunction makes this process a job, so that the node daemon ends it before the lease does. That lasts until returned is called.
func (j *Jobs) AddFunction(ctx context.Context) (returned func(), _ error) {
	sign, err := j.session.Family.BeginFunction(j.session.Socket)
	if err != nil {
		return nil, err
	}
	if _, err = j.add(ctx, &gulmv1.AddJobRequest{Function: true}); err == nil {
		err = j.lock.Valid() // the node daemon may have taken long
	}
	if err != nil {
		return nil, errors.Join(err, sign.Close())
	}
	return func() { _ = sign.Close() }, nil
}

// drop tells the node daemon that the command of a job was not started.
func (j *Jobs) drop(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timing.JobAnswer)
	defer cancel()
	err := j.ask(ctx, func(daemon gulmv1.LocalServiceClient) error {
		_, err := daemon.DropJob(ctx, &gulmv1.DropJobRequest{Job: id})
		return err
	})
	if err != nil {
		j.session.Log.Warn("node daemon keeps the job of a command that was not started", "err", err)
	}
}

// Become makes this process a job, before it executes a command. undo is for when that fails.
func (j *Jobs) Become(ctx context.Context) (undo func(), err error) {
	if !j.Only && j.session.Local {
		err = j.session.Family.KeepOverExec()
	}
	if err := errors.Join(err, j.lock.Valid()); err != nil {
		return nil, err
	}
	reply, err := j.add(ctx, &gulmv1.AddJobRequest{Exec: true})
	if err != nil {
		return nil, j.lock.Wrap("start a command under lock", err)
	}
	return func() { j.drop(ctx, reply.GetJob()) }, nil
}

// remember adds a command that has started, also to the enclosing jobs whose locks it keeps.
func (j *Jobs) remember(c *command) {
	j.insert(c)
	for outer := j.outer; outer != nil; outer = outer.outer {
		if j.Only || !outer.Only {
			outer.insert(c)
		}
	}
}

func (j *Jobs) insert(c *command) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.started) >= j.pruneAt {
		for old := range j.started {
			if !old.hasExited() || !old.isDone() {
				continue
			}
			if old.jobs == j {
				old.spare()
			}
			delete(j.started, old)
		}
		j.pruneAt = 2*len(j.started) + 16
	}
	j.started[c] = true
}

func (j *Jobs) commands() []*command {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Collect(maps.Keys(j.started))
}

// End prepares the logout after the function of RunLocked has returned. It calls cancel, which ends the function's context and
// so kills the commands that still run. What a finished command has left behind continues, and keeps the lock. ctx is that
// of RunLocked.
func (j *Jobs) End(ctx context.Context, cancel func()) {
	all := slices.DeleteFunc(j.commands(), func(c *command) bool { return c.jobs != j })
	spared := map[*command]bool{}
	for _, c := range all {
		spared[c] = c.Context.Err() == nil && c.hasExited() && c.spare()
	}
	close(j.ending)
	cancel()

	patience, stop := context.WithTimeout(context.WithoutCancel(ctx), reapTimeout)
	defer stop()
	for _, c := range all {
		if !spared[c] && c.Context.Err() != nil {
			select {
			case <-c.reaped:
			case <-patience.Done():
			}
		}
	}
	if j.registered.Load() && j.lock.Held() {
		j.session.leaveToFamily()
	}
}
