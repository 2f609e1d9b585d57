package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// logoutMinimum is how long Logout waits at least for each of its two steps, even if its context has ended.
const logoutMinimum = 2 * time.Second

// ErrNotConfirmed is the result of a Logout that has ended the session before the servers had confirmed all earlier calls. Its text names
// them. They may have had no effect: a value block that was not written reads as ValueNotValid, and a Persistent lock stays as an orphan.
var ErrNotConfirmed = errors.New("lock servers have not confirmed earlier calls")

// Logout ends the session. The servers release all that it holds, and do not fence the node. The
// caller has stopped using its locks. Before the servers are asked, all calls that wait return
// ErrClosed, and the contexts of all locks end. A file system that is still mounted is withdrawn as
// by Mount.Withdraw.
//
// Calls that have returned before their reply, such as Unlock and Weaken, take effect first. Logout waits for them up to ten
// seconds or half of the time that ctx has left, and without a node daemon only until the locks are in jeopardy. Then it logs out in any case,
// and returns ErrNotConfirmed if a reply is missing.
//
// Callbacks except OnGiveBack may call Logout, those for Mount with their context. Logout waits for the end of all other
// recoveries, since they write to the file system. Others may still run when it returns.
//
// Logout waits for the servers' answer until ctx ends. Each of the two waits gets two seconds even after that: a program that is
// told to end may pass the context that has ended for it. After an error other than ErrNotConfirmed the node has ended as by Close,
// but a node daemon goes on to log its program out. After Logout or Close, Logout returns ErrClosed.
func (n *Node) Logout(ctx context.Context) error {
	unconfirmed, err := n.logout(ctx)
	switch {
	case unconfirmed == "":
		return err
	case err != nil:
		return fmt.Errorf("%w; also not confirmed: %s", err, unconfirmed)
	}
	return fmt.Errorf("logged out, but the %w: %s", ErrNotConfirmed, unconfirmed)
}

// logout is Logout. unconfirmed names the calls that may have had no effect, and err is about the logout itself.
func (n *Node) logout(ctx context.Context) (unconfirmed string, err error) {
	n.giveCacheBack()
	n.drain(ctx, n.beginLeaving)
	n.jobs.loggedOut.Store(true)
	n.live.end(StateClosed, ErrClosed)
	n.mu.Lock()
	unconfirmed, err = n.pipe.describeUnconfirmed(), n.endLocked(ErrClosed) // in one step, so that no call is dropped unnamed
	n.mu.Unlock()
	if err != nil {
		n.stop()
		return "", err
	}
	if unconfirmed != "" { // the result of a deferred Logout is seldom read
		n.log.Warn("logging out although earlier calls are not confirmed", "reason", unconfirmed)
	}
	leaveReplay(ctx)
	n.replays.Wait() // they write to the file system
	return unconfirmed, n.sendLogout(ctx)
}

// sendLogout tells the servers that the session has ended, and stops the node.
func (n *Node) sendLogout(ctx context.Context) error {
	ctx, cancel := withMinimum(ctx, logoutMinimum)
	defer cancel()
	_, err := n.servers.withMaster(ctx, "log out node "+n.cfg.Node, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := gulmv1.NewCoreServiceClient(conn).Logout(ctx, &gulmv1.LogoutRequest{
			Session: n.session, LoginId: n.loginID, Shutdown: n.cfg.RunDir != "", AfterJobs: n.jobs.awaited.Load(),
		})
		return err
	})
	if n.feeder != nil {
		n.feeder.end(err == nil)
	}
	n.stop()
	if err == nil {
		n.forgetLogin(true)
		n.log.Info("node logged out")
	}
	return err
}

// withMinimum returns a context that ends with ctx, but not before d has passed.
func withMinimum(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	minimum := time.NewTimer(d)
	stop := context.AfterFunc(ctx, func() {
		select {
		case <-minimum.C:
		case <-longer.Done():
		}
		cancel(context.Cause(ctx))
	})
	return longer, func() {
		stop()
		minimum.Stop()
		cancel(nil)
	}
}
