package client

import (
	"context"
	"errors"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/proto/gulmerr"
)

// ErrNotConfirmed is the result of a Logout that has ended the session before the servers had confirmed all earlier calls. Its text names
// them. They may have had no effect: a value block that was not written reads as ValueNotValid, and a Persistent lock stays as an orphan.
var ErrNotConfirmed = errors.New("lock servers have not confirmed earlier calls")

// Logout ends the session. The servers release all that it holds, and do not fence the node. The
// caller has stopped using its locks. Before the servers are asked, all calls that still wait return
// ErrClosed, and the contexts of all locks end. A file system that is still mounted is withdrawn as
// by Mount.Withdraw. Within RunLocked it fails with ErrBusy, and changes nothing, while processes of Command keep the lock.
//
// Calls that have returned before their reply, such as Unlock and Weaken, take effect first. Logout waits for them up to ten
// seconds or half of the time that ctx has left, and without a node daemon only until the locks are in jeopardy. Then it logs out in any case,
// and returns ErrNotConfirmed if a reply is missing. With KeepLocks, only ctx bounds the wait for a request that was given up.
// The undoing of a late range grant is awaited like an unlock. After that wait, the range lasts as long as the session's locks.
//
// Cache.OnGiveBack runs for all locks before that. If ctx ends first, the error wraps ErrUnavailable, and the session lasts until the
// calls have returned; then it logs out in the background.
//
// Callbacks except OnGiveBack may call Logout, those for Mount with their context. Logout waits for the end of all other
// recoveries, since they write to the file system. Others may still run when it returns.
//
// Logout waits for the servers' answer until ctx ends. Each of the two waits gets two seconds even after that: a program that is
// told to end may pass the context that has ended for it. Without a node daemon, the second wait is longer if the servers have been slow.
// After an error other than those above, the node has ended as by Close,
// but with a node daemon the logout continues in the background, also if that daemon is away. After Logout or Close, Logout returns ErrClosed.
//
// In two cases a logout would release locks that Config.OnEnd protects, so the node ends as by Close instead, and OnEnd applies when the
// process exits:
//
//   - With KeepLocks, the withdrawal of a request is not confirmed after one more wait, of up to ten seconds. That includes the
//     requests of calls that Logout ends, but not those of StartLock. The error wraps ErrUnavailable.
//   - With KeepLocks or FenceNode, a panic runs the call, as in "defer node.Logout(ctx)". A call within a deferred function logs out,
//     since that function may have recovered.
func (n *Node) Logout(ctx context.Context) error {
	if job.CallerIsPanic() && n.leaveToOnEnd(ctx) {
		return ErrClosed
	}
	if err := n.jobs.CheckLogout(); err != nil && n.Err() == nil {
		return err
	}
	lost, err := n.logout(ctx, core.LogoutMinimum, core.Finished)
	return lost.addTo(err)
}

// logout is Logout, for a reason and with another least time for a wait. The error is only about the logout itself.
func (n *Node) logout(ctx context.Context, minimum time.Duration, why core.Ending) (unconfirmed, error) {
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

	n.locks.GiveCacheBack()
	if n.drainForLogout(ctx, minimum) {
		defer close(done)
		return n.finishLogout(ctx, minimum, why)
	}
	n.core.Mu.Lock()
	missing := n.unconfirmed()
	n.core.Mu.Unlock()
	go func() { // it ends with the session
		defer close(done)
		ctx := context.WithoutCancel(ctx)
		n.drainForLogout(ctx, minimum)
		_, _ = n.finishLogout(ctx, minimum, why) // the caller has had an error
	}()
	return missing, errWritesBack
}

// drainForLogout is drain, also for the calls that other goroutines make meanwhile. It reports false if ctx ends before OnGiveBack.
func (n *Node) drainForLogout(ctx context.Context, minimum time.Duration) bool {
	began := time.Now()
	for {
		complete := n.drain(ctx, minimum, n.beginLeaving)
		late := ctx.Err() != nil && time.Since(began) >= core.LogoutMinimum
		n.core.Mu.Lock()
		newRequests := complete && n.core.Cause() == nil && n.core.Pipe.HasUnconfirmed()
		again := n.locks.AwaitsGiveBack() || newRequests && !late
		n.locks.SetDrained(!again && !n.mayInherit()) // returnInherited still waits for calls
		n.core.Mu.Unlock()
		if !again || late {
			return !again
		}
		n.beginLeaving() // or new locks could make calls due for ever
	}
}

// errWritesBack is the result of a Logout whose context has ended before OnGiveBack.
var errWritesBack = gulmerr.New(ErrUnavailable, "not logged out until OnGiveBack has returned: an exit before that counts as a crash")

// finishLogout ends the session, when earlier calls have had their time.
func (n *Node) finishLogout(ctx context.Context, minimum time.Duration, why core.Ending) (unconfirmed, error) {
	if !n.returnInherited(ctx, minimum, drainTime(ctx)) {
		n.core.Log.Warn("not logged out: a request that was given up may hold an inherited lock; locks stay held until this process exits")
		n.closeSession()
		return n.dropped, errInherited
	}
	n.jobs.NoteLogout()
	err := n.core.End(live.StateClosed, ErrClosed)
	if n.dropped.names != "" { // the result of a deferred Logout is seldom read
		n.core.Log.Warn("session ends although earlier calls are not confirmed", "reason", n.dropped.names)
	}
	if err != nil {
		n.stop()
		n.dropExpired()
		return n.dropped, err
	}
	n.replays.Wait() // they write to the file system
	err = n.login.Logout(ctx, why)
	n.stop()
	if err == nil {
		n.login.LoggedOut()
		n.core.Log.Info("node logged out")
	}
	return n.dropped, err
}

// errInherited is the result of a Logout that has left the session to KeepLocks.
var errInherited = gulmerr.New(ErrUnavailable, "not logged out, since a request that was given up may hold a lock of an earlier process: "+
	"exit, which leaves the locks to the next process")

// mayInherit reports whether a request for a new lock can take over one that an earlier process has left.

func (n *Node) mayInherit() bool { return n.jobs.Local && n.cfg.OnEnd == KeepLocks }

// beginTaking is for a call that may have an inherited lock before its caller has. Until done, which follows the call's giveUp, a
// logout would release that lock.
func (n *Node) beginTaking() (done func()) {
	if !n.mayInherit() {
		return func() {}
	}
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if n.core.IsLeaving() { // the call sends nothing, and its repetitions must not hold the logout up
		return func() {}
	}
	n.taking++
	return func() {
		n.core.Mu.Lock()
		defer n.core.Mu.Unlock()
		n.taking--
		n.core.NoteProgress()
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
	if limit != 0 {
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	return n.core.Await(ctx, func() bool { return n.taking == 0 && !n.hasAbandoned() })
}

// leaveToOnEnd is for a goroutine that has crashed. It ends the node without a logout, and reports true, unless the end of the process
// would release the locks too.
func (n *Node) leaveToOnEnd(ctx context.Context) bool {
	if n.cfg.OnEnd == ReleaseLocks || n.firstLogout.Load() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), core.LogoutMinimum)
	defer cancel()
	n.drain(ctx, core.LogoutMinimum, func() {}) // what was unlocked before the crash is released
	n.core.Log.Warn("not logged out after a panic: locks stay held until this process exits")
	n.closeSession()
	return true
}

// awaitFirstLogout is a further Logout. It must not stop the node under the first one, and its caller may exit when it returns.
func (n *Node) awaitFirstLogout(ctx context.Context) error {
	n.core.Mu.Lock()
	n.core.NoteProgress() // the caller may be a callback, behind which OnGiveBack waits
	n.core.Mu.Unlock()
	ctx, cancel := route.WithMinimum(ctx, core.LogoutMinimum)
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
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if n.core.IsLeaving() {
		return
	}
	n.core.BeginLeaving()
	for ls := range n.lockspaces {
		if ls.mount != nil {
			ls.mount.cancel(ErrClosed)
		}
	}
}
