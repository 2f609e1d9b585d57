package machine

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/watchdog"
	"lock_gulmd/proto/gulmerr"
)

// DefaultWatchdogTimeout is the default of Watchdog.Timeout.
const DefaultWatchdogTimeout = 10 * time.Second

// Watchdog says which watchdog resets the machine when the node's locks are lost. The zero value is
// none.
//
// It is armed when the node is logged in, and then fed only while the locks are held and no probe has
// stopped the heartbeats. After the locks are lost, the machine is reset within twice the timeout: the
// kernel may delay a feed by almost one timeout. The servers know that time and may take its end as
// proof that the node cannot write any more. An outage of the lock servers resets the machine, too.
//
// During an operator's "gulm_tool fence pause" the node withdraws that promise. Until it has renewed it, it feeds the
// watchdog even while its locks are lost, and disarms it when the session ends. A crash or a failed probe still resets the machine.
//
// Otherwise only Logout disarms it, and only if the servers have confirmed the logout while the locks were still
// held. After Close, a crash, an expiry or a late Logout the machine is reset.
//
// If Path names something that would not reset the machine, such as /dev/null or a regular file, the node runs without a
// watchdog: it withdraws what earlier processes of its incarnation have reported, and "gulm_tool status" shows an alarm.
// So does a node daemon that takes a session over and cannot arm its watchdog; any other Dial fails then.
//
// A watchdog stands still while its machine is paused, so the servers rely on that of a virtual machine only if
// its fence device has never_paused = "yes".
type Watchdog struct {
	// Path is the device, usually /dev/watchdog; "" means none. No other program may have it open, as
	// systemd does with RuntimeWatchdogSec. A socket is taken for Proxmox's watchdog-mux, which only a systemd
	// service with FileDescriptorStoreMax=1 can use. A named pipe is taken for a program that does the work of a watchdog.
	Path string
	// Timeout is after how long without a feed the device resets the machine, 1 s to 12 h, rounded up
	// to seconds; 0 means DefaultWatchdogTimeout. Some devices have a fixed timeout, which is used then.
	// A pretimeout is turned off. A device that keeps one of half the timeout or more counts as no watchdog.
	Timeout time.Duration
}

func (w Watchdog) timeout() time.Duration { return cmp.Or(w.Timeout, DefaultWatchdogTimeout) }

// Inspect looks at Path without opening it, which would arm the watchdog. The error says why Dial would fail or
// run without a watchdog.
func (w Watchdog) Inspect() (watchdog.Info, error) {
	if err := w.Check(); err != nil {
		return watchdog.Info{}, err
	}
	return watchdog.Inspect(w.Path, w.timeout())
}

// Check returns what is wrong with the settings.
func (w Watchdog) Check() error {
	if w.Path == "" || w.timeout() >= watchdog.MinTimeout && w.timeout() <= watchdog.MaxTimeout {
		return nil
	}
	return fmt.Errorf("client: Config.Watchdog.Timeout is %v, must be %v to %v: %w",
		w.Timeout, watchdog.MinTimeout, watchdog.MaxTimeout, gulmerr.ErrInvalid)
}

// Ready gives a session whose locks are safe to the watchdog's guard.
func (l *Login) Ready(ctx context.Context) error {
	s := l.core
	return l.guard.Start(ctx, l.known, &watchdog.Session{
		Node: s.Config().Node, Number: s.Number(), TookOver: s.TookOver(), Log: s.Log, Live: s.Live, Failure: s.Health.Failure, Err: s.Err,
		Context: s.Context(), Running: &s.Running, Term: s.Term, Conn: s.Stream.Conn, LoginRequest: l.request,
		Call: func(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) error {
			_, err := s.Servers.WithMaster(ctx, s.Config().LoginCall(), call)
			return err
		},
	})
}
