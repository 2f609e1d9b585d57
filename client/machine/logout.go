package machine

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// LimitDrain shortens the time that a logout has for earlier calls. The rest of the expiry time is for the logout itself, which may work
// although the stream does not.
func (l *Login) LimitDrain(left time.Duration) time.Duration {
	return min(left, l.core.Live.UntilJeopardy())
}

// Logout tells the servers that the session has ended, and stops feeding the watchdog.
func (l *Login) Logout(ctx context.Context, why core.Ending) error {
	// A shutdown ends the sessions of the applications, which an unusable node daemon may just have taken over.
	err := l.sendLogout(ctx, l.cfg.RunDir != "" && why != core.Unusable)
	l.guard.End(err == nil)
	return err
}

// sendLogout waits for the answer of the servers. With shutdown, the programs of a node daemon that leave their locks to the node do not prevent it.
func (l *Login) sendLogout(ctx context.Context, shutdown bool) error {
	ctx, cancel := route.WithMinimum(ctx, l.core.Servers.Allow(core.LogoutMinimum, 2))
	defer cancel()
	req := &gulmv1.LogoutRequest{Session: l.core.Number(), LoginId: l.core.LoginID, Shutdown: shutdown}
	send := func() error {
		_, err := l.core.Servers.WithMaster(ctx, "log out node "+l.core.Config().Node, func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := gulmv1.NewCoreServiceClient(conn).Logout(ctx, req)
			return err
		})
		return err
	}
	err := send()
	if errors.Is(err, gulmerr.ErrWatchdogPinned) && l.cfg.ShutsDown != nil && l.cfg.ShutsDown() && l.guard.Armed() {
		l.guard.End(false) // it would stay armed without a logout too, and the machine would be fenced
		req.StaysArmed = true
		return send()
	}
	return err
}

// LoggedOut follows a Logout that has succeeded, and Close.
func (l *Login) LoggedOut() { l.forgetLogin(true) }

// DropExpired has nothing to do: only the servers have a record of the session.
func (l *Login) DropExpired() {}

// CloseWarning says what the end of the session without a logout means. It is "" for the node daemon, which does that on purpose, for its
// next process.
func (l *Login) CloseWarning() string {
	if l.cfg.RunDir != "" {
		return ""
	}
	return "close releases nothing: the lock servers treat it as a crash, and may expire this node"
}

// abandon logs out of a session that may exist.
func (l *Login) abandon(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.core.Servers.Allow(core.AbandonTimeout, 3))
	defer cancel()
	err := l.logOutLogin(ctx, l.core.LoginID)
	if err == nil {
		err = l.jobs.Family.HideLogin()
	}
	if err != nil {
		l.core.Log.Warn("could not log out of a login that was given up", "err", err)
	}
}

// logOutLogin logs out of the session with a login ID, if there is one. A login with the same ID finds
// it, or starts one that ends at once.
func (l *Login) logOutLogin(ctx context.Context, id []byte) error {
	_, err := l.core.Servers.WithMaster(ctx, "log out", func(ctx context.Context, conn *grpc.ClientConn) error {
		service := gulmv1.NewCoreServiceClient(conn)
		req := l.request()
		req.LoginId = id
		reply, err := service.Login(ctx, req)
		if err == nil {
			_, err = service.Logout(ctx, &gulmv1.LogoutRequest{Session: reply.GetSession(), LoginId: id})
		}
		return err
	})
	return err
}
