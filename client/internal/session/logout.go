package session

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// logoutMinimum is how long Logout waits at least for each of its two steps, even if its context has ended.
const logoutMinimum = 2 * time.Second

// ErrNotConfirmed is the result of a Logout that has ended the session before the servers had confirmed all earlier calls.
var ErrNotConfirmed = errors.New("lock servers have not confirmed earlier calls")

// Logout ends the session.
func (n *Node) Logout(ctx context.Context) error { return n.LogoutDeferred(ctx, job.CallerIsPanic()) }

// LogoutDeferred is Logout for a wrapper, which alone can tell whether a panic runs it as a deferred call.
func (n *Node) LogoutDeferred(ctx context.Context, byPanic bool) error {
	if byPanic && n.leaveToOnEnd(ctx) {
		return ErrClosed
	}
	if err := n.jobs.CheckLogout(); err != nil && n.Err() == nil {
		return err
	}
	lost, err := n.logout(ctx, logoutMinimum, n.sendLogout)
	return lost.addTo(err)
}

// logout is Logout, with send to tell the servers, and with another least time for a wait. The error is only about the logout itself.
func (n *Node) logout(ctx context.Context, minimum time.Duration, send func(context.Context) error) (unconfirmed, error) {
	defer n.cfg.flushLog()
	leaveReplay(ctx)
	done := make(chan struct{})
	if !n.firstLogout.CompareAndSwap(nil, &done) {
		return unconfirmed{}, n.awaitFirstLogout(ctx)
	}
	if err := n.Err(); err != nil {
		defer close(done)
		n.stop()
		n.dropExpired()
		return unconfirmed{}, err
	}

	n.giveCacheBack()
	if n.drainForLogout(ctx, minimum) {
		defer close(done)
		return n.finishLogout(ctx, minimum, send)
	}
	n.mu.Lock()
	missing := n.unconfirmed()
	n.mu.Unlock()
	go func() { // it ends with the session
		defer close(done)
		ctx := context.WithoutCancel(ctx)
		n.drainForLogout(ctx, minimum)
		_, _ = n.finishLogout(ctx, minimum, send) // the caller has had an error
	}()
	return missing, errWritesBack
}

// drainForLogout is drain, also for the calls that other goroutines make meanwhile. It reports false if ctx ends before OnGiveBack.
func (n *Node) drainForLogout(ctx context.Context, minimum time.Duration) bool {
	began := time.Now()
	for {
		complete := n.drain(ctx, minimum, n.beginLeaving)
		late := ctx.Err() != nil && time.Since(began) >= logoutMinimum
		n.mu.Lock()
		newRequests := complete && n.err == nil && n.pipe.HasUnconfirmed()
		again := n.awaitsGiveBack() || newRequests && !late
		n.drained = !again && !n.mayInherit() // returnInherited still waits for calls
		n.mu.Unlock()
		if !again || late {
			return !again
		}
		n.beginLeaving() // or new locks could make calls due for ever
	}
}

// errWritesBack is the result of a Logout whose context has ended before OnGiveBack.
var errWritesBack = gulmerr.New(ErrUnavailable, "not logged out until OnGiveBack has returned: an exit before that counts as a crash")

// finishLogout ends the session, when earlier calls have had their time.
func (n *Node) finishLogout(ctx context.Context, minimum time.Duration, send func(context.Context) error) (unconfirmed, error) {
	if !n.returnInherited(ctx, minimum, drainTime(ctx)) {
		n.log.Warn("not logged out: a request that was given up may hold an inherited lock; locks stay held until this process exits")
		n.closeSession()
		return n.dropped, errInherited
	}
	n.jobs.NoteLogout()
	err := n.end(StateClosed, ErrClosed)
	if n.dropped.names != "" { // the result of a deferred Logout is seldom read
		n.log.Warn("session ends although earlier calls are not confirmed", "reason", n.dropped.names)
	}
	if err != nil {
		n.stop()
		n.dropExpired()
		return n.dropped, err
	}
	n.replays.Wait() // they write to the file system
	err = send(ctx)
	n.machine.guard.End(err == nil)
	n.stop()
	if err == nil {
		n.machine.forgetLogin(true)
		n.log.Info("node logged out")
	}
	return n.dropped, err
}

// errInherited is the result of a Logout that has left the session to KeepLocks.
var errInherited = gulmerr.New(ErrUnavailable, "not logged out, since a request that was given up may hold a lock of an earlier process: "+
	"exit, which leaves the locks to the next process")

// mayInherit reports whether a request for a new lock can take over one that an earlier process has left.
func (n *Node) mayInherit() bool { return n.cfg.local && n.cfg.OnEnd == KeepLocks }

// beginTaking is for a call that may have an inherited lock before its caller has. Until done, which follows the call's giveUp, a
// logout would release that lock.
func (n *Node) beginTaking() (done func()) {
	if !n.mayInherit() {
		return func() {}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isLeaving() { // the call sends nothing, and its repetitions must not hold the logout up
		return func() {}
	}
	n.taking++
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.taking--
		n.noteProgress()
	}
}

// returnInherited ends the calls that wait for locks, and waits until the servers have taken back all that no caller has had. It reports
// false if ctx or limit, unless that is 0, ends first: then a logout could release an inherited lock.
func (n *Node) returnInherited(ctx context.Context, minimum, limit time.Duration) bool {
	if !n.mayInherit() {
		return true
	}
	n.beginLeaving()
	ctx, cancel := route.WithMinimum(ctx, minimum)
	defer cancel()
	var timeout <-chan time.Time
	if limit != 0 {
		timeout = time.After(limit)
	}
	for {
		n.mu.Lock()
		returned, progress := n.err != nil || n.taking == 0 && !n.hasAbandoned(), n.nextProgress()
		n.mu.Unlock()
		if returned {
			return true
		}
		select {
		case <-progress:
		case <-n.ended:
		case <-timeout:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// leaveToOnEnd is for a goroutine that has crashed. It ends the node without a logout, and reports true, unless the end of the process
// would release the locks too.
func (n *Node) leaveToOnEnd(ctx context.Context) bool {
	if n.cfg.OnEnd == ReleaseLocks || n.firstLogout.Load() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), logoutMinimum)
	defer cancel()
	n.drain(ctx, logoutMinimum, func() {}) // what was unlocked before the crash is released
	n.log.Warn("not logged out after a panic: locks stay held until this process exits")
	n.closeSession()
	return true
}

// awaitFirstLogout is a further Logout. It must not stop the node under the first one, and its caller may exit when it returns.
func (n *Node) awaitFirstLogout(ctx context.Context) error {
	n.mu.Lock()
	n.noteProgress() // the caller may be a callback, behind which OnGiveBack waits
	n.mu.Unlock()
	ctx, cancel := route.WithMinimum(ctx, logoutMinimum)
	defer cancel()
	select {
	case <-*n.firstLogout.Load():
		return n.Err()
	case <-ctx.Done():
		return ErrClosed
	}
}

// beginLeaving ends the calls that wait for locks, and the recoveries, which may take a while to stop.
func (n *Node) beginLeaving() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isLeaving() {
		return
	}
	close(n.leaving)
	for _, ls := range n.spaces {
		if ls.mount != nil {
			ls.mount.cancel(ErrClosed)
		}
	}
}

func (n *Node) isLeaving() bool {
	select {
	case <-n.leaving:
		return true
	default:
		return false
	}
}

// sendLogout tells the servers that the session has ended.
func (n *Node) sendLogout(ctx context.Context) error { return n.sendLogoutFor(ctx, n.cfg.RunDir != "") }

// sendLogoutFor is sendLogout. With shutdown, the programs of a node daemon that leave their locks to the node do not prevent it.
func (n *Node) sendLogoutFor(ctx context.Context, shutdown bool) error {
	if n.cfg.local { // it continues in the background, so slow servers need not delay the caller
		ctx, cancel := route.WithMinimum(ctx, logoutMinimum)
		defer cancel()
		return n.localLogout().Send(ctx)
	}
	ctx, cancel := route.WithMinimum(ctx, n.servers.Allow(logoutMinimum, 2))
	defer cancel()
	req := &gulmv1.LogoutRequest{Session: n.session, LoginId: n.loginID, Shutdown: shutdown}
	send := func() error {
		_, err := n.servers.WithMaster(ctx, "log out node "+n.cfg.Node, func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := gulmv1.NewCoreServiceClient(conn).Logout(ctx, req)
			return err
		})
		return err
	}
	err := send()
	if errors.Is(err, gulmerr.ErrWatchdogPinned) && n.cfg.ShutsDown != nil && n.cfg.ShutsDown() && n.machine.guard.Armed() {
		n.machine.guard.End(false) // it would stay armed without a logout too, and the machine would be fenced
		req.StaysArmed = true
		return send()
	}
	return err
}

// localLogout returns the logout of a program of the node daemon, whose login may have failed.
func (n *Node) localLogout() job.Logout {
	cancelsHold := n.jobs != nil && n.jobs.CancelsHold()
	return job.Logout{
		Daemon:      n.servers,
		Request:     &gulmv1.LogoutRequest{Session: n.session, LoginId: n.loginID, AfterJobs: n.jobs != nil && n.jobs.Awaited(), Run: n.jobs.Result()},
		CancelsHold: cancelsHold,
		HasDaemon:   func() bool { return hasDaemon(n.cfg.Socket) },
		OnDelay:     func() { n.noteLogout(cancelsHold) },
	}
}

// noteLogout covers a process that exits, executes a command or is stopped before its logout has arrived.
func (n *Node) noteLogout(cancelsHold bool) {
	if err := n.family.NoteLogout(n.cfg.Socket, cancelsHold); err != nil {
		n.log.Warn("logout is lost if this process exits before the node daemon answers", "err", err)
	}
}

// grace is how long a call whose context has ended still waits for the node daemon. Where a lost logout costs a fence, it covers a
// restart of the daemon.
func (n *Node) grace() time.Duration {
	if n.cfg.OnEnd == FenceNode {
		return logoutMinimum
	}
	return job.LogoutGrace
}

// dropExpired frees the node daemon's record of a session if the servers have ended that.
func (n *Node) dropExpired() {
	if !n.cfg.local || n.State() != StateExpired {
		return
	}
	logout := n.localLogout()
	logout.Request.AfterJobs = true // the daemon needs the record to kill them
	logout.SendWithin(n.grace())
}

// logOutLogin logs out of the session with a login ID, if there is one. A login with the same ID finds
// it, or starts one that ends at once. It is for a process without a node daemon.
func (n *Node) logOutLogin(ctx context.Context, id []byte) error {
	_, err := n.servers.WithMaster(ctx, "log out", func(ctx context.Context, conn *grpc.ClientConn) error {
		core := gulmv1.NewCoreServiceClient(conn)
		req := n.loginRequest()
		req.LoginId = id
		reply, err := core.Login(ctx, req)
		if err == nil {
			_, err = core.Logout(ctx, &gulmv1.LogoutRequest{Session: reply.GetSession(), LoginId: id})
		}
		return err
	})
	return err
}
