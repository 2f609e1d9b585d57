// Package watchdog resets a machine whose locks are lost, and tells the lock servers when they may rely on that.
//
// The device is armed after the first acknowledged heartbeat, and only then are the servers told: they must not rely on a watchdog that was
// never armed. A process that is stopped between its check and a feed delays the reset by less than one timeout, so the servers wait for two.
package watchdog

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// Config has the settings of machine.Config that concern the watchdog, with their defaults.
type Config struct {
	// Path is "" for no watchdog.
	Path      string
	Timeout   time.Duration
	RunDir    string
	Holds     func() bool
	SinceBoot func() time.Duration
	// Arm is set by tests; see watchdogHost.arm.
	Arm func(path string, timeout time.Duration) (Device, time.Duration, error)
}

// Info is what Inspect has found.
type Info struct {
	// ResetWithin is the longest time from the loss of the locks to the reset, unless the device has a fixed timeout.
	ResetWithin time.Duration
	// Warning says what cannot be verified, "" for nothing.
	Warning string
}

// Inspect looks at a watchdog without opening it.
func Inspect(path string, timeout time.Duration) (Info, error) {
	return localHost(&Config{}, slog.New(slog.DiscardHandler)).inspect(path, timeout)
}

// Session is what a Guard needs of a node that is logged in.
type Session struct {
	Node   string
	Number uint64
	// TookOver: an earlier process has used the session.
	TookOver bool
	Log      *slog.Logger
	Live     *live.Liveness
	// Failure returns the failed probe that has stopped the heartbeats, and Err what has ended the session; nil for none.
	Failure, Err func() error
	// Context ends the guard's goroutines, and Running waits for them.
	Context context.Context
	Running *sync.WaitGroup

	// Term returns that of the newest master, and Conn the connection of the stream to it, nil without one.
	Term func() uint64
	Conn func() *grpc.ClientConn
	// Call repeats a call until a master has answered it.
	Call func(context.Context, func(context.Context, *grpc.ClientConn) error) error
	// LoginRequest returns a new login with the session's ID.
	LoginRequest func() *gulmv1.LoginRequest
}

// Alarm says since when and why the node's watchdog does not count. The zero value is no alarm.
type Alarm struct {
	Err   error
	Since time.Time
}

// Guard looks after the watchdog of a process, over all its attempts to log in. A process without a watchdog has one too, since it may
// have to withdraw the promise of the process before.
type Guard struct {
	cfg Config
	// idle and early may be nil.
	idle  *idleness
	early *earlyFeeder
	// feeder is nil until Start has armed the watchdog. No other session follows then.
	feeder *feeder
	alarm  atomic.Pointer[Alarm]

	withdrawal *withdrawal
	// paused is what the newest acknowledgement has said about fencing. pauseChanged has an element after a change.
	paused       atomic.Bool
	pauseChanged chan struct{}
	// knownWithdrawal is gulmv1.KnownWatchdog.Withdrawal of the newest reply.
	knownWithdrawal atomic.Uint64
}

// Open goes on feeding the watchdog of a node daemon that was idle or had withdrawn its promise, until Start or EndLogin.
func Open(cfg Config, log *slog.Logger) (*Guard, error) {
	idle, err := openIdleness(&cfg)
	if err != nil {
		return nil, err
	}
	g := &Guard{cfg: cfg, idle: idle, withdrawal: openWithdrawal(&cfg), pauseChanged: make(chan struct{}, 1)}
	g.early = g.feedBeforeLogin(log)
	return g, nil
}

// Note takes from a message of the master whether an operator has paused fencing.
func (g *Guard) Note(message *gulmv1.SessionReply) {
	if message.GetBeat() == 0 {
		return
	}
	if before := g.paused.Swap(message.GetWatchdogsPaused()); before != message.GetWatchdogsPaused() {
		timing.WakeUp(g.pauseChanged)
	}
}

// FirstUse is the WatchdogUse of a login before the watchdog is armed.
func (g *Guard) FirstUse() gulmv1.WatchdogUse {
	if g.idle != nil {
		return gulmv1.WatchdogUse_WATCHDOG_USE_KEEP
	}
	return gulmv1.WatchdogUse_WATCHDOG_USE_RAISE
}

// Planned returns gulmv1.LoginRequest.PlannedWatchdogMs. Only a node daemon can handle what a pin forbids.
func (g *Guard) Planned() int64 {
	if g.cfg.Path == "" || g.cfg.RunDir == "" {
		return 0
	}
	return promiseOf(g.cfg.Timeout, g.idle != nil).ms
}

// Start arms the watchdog for a session whose locks are safe, and tells the servers. known is from the reply to the login.
func (g *Guard) Start(ctx context.Context, known *gulmv1.KnownWatchdog, s *Session) error {
	g.knownWithdrawal.Store(known.GetWithdrawal())
	return promiser{g, s}.startWatchdog(ctx, known)
}

// EndLogin is called after the last attempt to log in, whatever its result.
func (g *Guard) EndLogin() { g.early.close() }

// Armed reports whether Start has armed the watchdog, even if it has failed after that.
func (g *Guard) Armed() bool { return g.feeder != nil }

// End stops feeding. confirmed says that the servers have confirmed the logout. Only the first call counts.
func (g *Guard) End(confirmed bool) {
	if g.Armed() {
		g.feeder.end(confirmed)
	}
}

// Close is End without a logout, and leaves the record of the idle mode to the next process. The session's goroutines have ended.
func (g *Guard) Close() {
	if g.Armed() {
		g.feeder.end(false) // changes nothing after a successful Logout
		g.idle.close()
	}
}

// WitnessLogout implements machine.Login.WitnessLogout.
func (g *Guard) WitnessLogout() func(noOrphans bool) error {
	note := g.idle.expect()
	return func(noOrphans bool) error { return note(false, noOrphans) }
}

// Alarm returns the present alarm.
func (g *Guard) Alarm() Alarm { return *cmp.Or(g.alarm.Load(), &Alarm{}) }

func (g *Guard) setWatchdogAlarm(err error) { g.alarm.Store(&Alarm{err, time.Now()}) }
