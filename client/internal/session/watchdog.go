package session

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/watchdog"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// DefaultWatchdogTimeout is the default of Watchdog.Timeout.
const DefaultWatchdogTimeout = 10 * time.Second

// Watchdog says which watchdog resets the machine when the node's locks are lost.
type Watchdog struct {
	Path    string
	Timeout time.Duration
}

// WatchdogInfo is what Watchdog.Inspect has found.
type WatchdogInfo struct {
	ResetWithin time.Duration
	Warning     string
}

// Inspect looks at Path without opening it, which would arm the watchdog.
func (w Watchdog) Inspect() (WatchdogInfo, error) {
	w.Timeout = cmp.Or(w.Timeout, DefaultWatchdogTimeout)
	if err := w.check(); err != nil {
		return WatchdogInfo{}, err
	}
	info, err := watchdog.Inspect(w.Path, w.Timeout)
	return WatchdogInfo(info), err
}

// check returns what is wrong with the settings.
func (w *Watchdog) check() error {
	if w.Path == "" || w.Timeout >= watchdog.MinTimeout && w.Timeout <= watchdog.MaxTimeout {
		return nil
	}
	return fmt.Errorf("client: Config.Watchdog.Timeout is %v, must be %v to %v: %w",
		w.Timeout, watchdog.MinTimeout, watchdog.MaxTimeout, ErrInvalid)
}

// WatchdogAlarm returns why the servers cannot fence this node by the watchdog of Config.Watchdog.
func (n *Node) WatchdogAlarm() error {
	return n.machine.guard.Alarm().Err
}

// openGuard begins to look after the watchdog, if there is one.
func (c *Config) openGuard() (*watchdog.Guard, error) {
	return watchdog.Open(watchdog.Config{
		Path: c.Watchdog.Path, Timeout: c.Watchdog.Timeout, RunDir: c.RunDir, Holds: c.Holds, SinceBoot: c.SinceBoot, Arm: c.armWatchdog,
	}, c.Log.With("node", c.Node))
}

// startWatchdog gives the session to the guard. known is from the reply to the login.
func (m *Machine) startWatchdog(ctx context.Context, known *gulmv1.KnownWatchdog) error {
	n := m.node
	return m.guard.Start(ctx, known, &watchdog.Session{
		Node: n.cfg.Node, Number: n.session, TookOver: n.firstLock != 0, Log: n.log, Live: n.live, Failure: n.health.Failure, Err: n.Err,
		Context: n.ctx, Running: &n.running, Term: n.masterTerm, Conn: n.stream.Conn, LoginRequest: n.loginRequest,
		Call: func(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) error {
			_, err := n.servers.WithMaster(ctx, n.cfg.loginCall(), call)
			return err
		},
	})
}
