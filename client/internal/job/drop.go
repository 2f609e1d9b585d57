package job

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

const (
	// LogoutGrace is how long a call whose context has ended still waits for one step of a logout. A healthy cluster needs much less, so
	// the lock is usually free when the call returns.
	LogoutGrace = 250 * time.Millisecond
	// period is how often a logout in the background calls HasDaemon.
	period = 10 * time.Second
)

// Logout is the end of one session. Sending it twice does no harm.
type Logout struct {
	Daemon  *route.Locator
	Request *gulmv1.LogoutRequest
	// CancelsHold: the session's minimum hold time is cancelled first.
	CancelsHold bool
	// HasDaemon is false when the run directory is gone, and with it the daemon's record of the session.
	HasDaemon func() bool
	// OnDelay is called before the logout goes into the background, where the exit of the process would end it.
	OnDelay func()
}

// Send returns when the session has ended. If ctx ends first, it returns the reason and continues in the background.
func (l Logout) Send(ctx context.Context) error {
	err := l.send(ctx)
	if err != nil && ctx.Err() != nil {
		l.sendLater()
	}
	return err
}

// SendWithin is Send for a caller that has another error to report.
func (l Logout) SendWithin(d time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	_ = l.Send(ctx)
}

// sendLater repeats the logout in the background until the node daemon has answered it.
func (l Logout) sendLater() {
	l.OnDelay()
	go func() {
		for pending := true; pending; {
			ctx, cancel := context.WithTimeout(context.Background(), period)
			pending = route.IsTemporary(l.send(ctx)) && l.HasDaemon()
			cancel()
		}
	}()
}

func (l Logout) send(ctx context.Context) error {
	_, err := l.Daemon.WithMaster(ctx, "log out", func(ctx context.Context, conn *grpc.ClientConn) error {
		if l.CancelsHold {
			_, err := gulmv1.NewLocalServiceClient(conn).Hold(ctx, &gulmv1.HoldRequest{LoginId: l.Request.GetLoginId()})
			if route.IsTemporary(gulmerr.FromStatus(err)) {
				return err
			}
		}
		_, err := gulmv1.NewCoreServiceClient(conn).Logout(ctx, l.Request)
		return err
	})
	if errors.Is(err, gulmerr.ErrNoSession) {
		return nil
	}
	return err
}
