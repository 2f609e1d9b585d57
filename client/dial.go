package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/rangelock"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
	"lock_gulmd/client/machine"
)

// login is the kind of a login: a *job.Login behind the node daemon, or else a *machine.Login.
type login interface {
	// LogIn logs in and starts the session. again says that another login ID may succeed where this one has failed.
	LogIn(context.Context) (again bool, err error)
	Jobs() *job.Session
	// Unacknowledged is called if no heartbeat is acknowledged, and Ready if one is and the probes have succeeded.
	Unacknowledged(context.Context)
	Ready(context.Context) error
	// MayRepeat reports whether a new session may follow one that has ended before Dial could return it.
	MayRepeat() bool

	// LimitDrain returns how much of the time that is left a logout may wait for earlier calls.
	LimitDrain(left time.Duration) time.Duration
	// Logout tells the servers. If it succeeds, LoggedOut follows Close.
	Logout(context.Context, core.Ending) error
	LoggedOut()
	// DropExpired is for a session that the servers have ended.
	DropExpired()
	// CloseWarning is "" if Node.Close is no mistake.
	CloseWarning() string
	// Close is called when the session's goroutines have ended.
	Close()
}

// Dial logs in and returns when a master has acknowledged the first heartbeat. Until ctx ends it
// tries again after errors that may pass: no server answers, a host name is not known yet or a
// certificate not valid yet, no quorum (ErrNoQuorum), an earlier incarnation of the node is not
// fenced yet (ErrNotFenced, ErrNodeExpired) or still logged in (ErrStaleIncarnation). Config.Log gets
// what it waits for. The error wraps ctx's and the last reason then.
//
// Other errors are final: ErrInvalid for a faulty Config, or one with a setting that its kind of login cannot honour;
// ErrWrongCluster, ErrUnknownNode, ErrLimit
// (too many sessions), those of package gulmerr for version and permission, and that of a probe in
// Config.Probes that does not succeed once.
//
// ctx bounds Dial only; the session lasts until Logout or Close. If Dial fails after it has logged
// in, it tries to log out for a moment. If that fails, too, the node is expired and fenced; with a node daemon, the logout continues in the
// background instead.
func Dial(ctx context.Context, cfg Config) (*Node, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	defer cfg.flushLog()

	if cfg.local {
		return dial(ctx, &cfg, func(s *core.Session) (login, error) { return job.NewLogin(s, cfg.application()), nil })
	}
	m, err := machine.Open(cfg.daemon, cfg.process(), cfg.Log.With("node", cfg.Node))
	if err != nil {
		return nil, err
	}
	defer m.EndLogin()
	return dial(ctx, &cfg, func(s *core.Session) (login, error) { return m.NewLogin(s) })
}

// dial tries one login ID after the other. cfg has its defaults.
func dial(ctx context.Context, cfg *Config, newLogin func(*core.Session) (login, error)) (*Node, error) {
	settings := cfg.core()
	waits := route.NewWaitLog(&settings.Config, settings.LoginCall())
	pause := route.Pauses{Min: cfg.PauseMin, Max: cfg.PauseMax}
	for {
		n, again, err := attemptLogin(ctx, cfg, newLogin)
		if !again || ctx.Err() != nil {
			return n, err
		}
		waits.Report(err)
		if !pause.Wait(ctx) {
			return nil, fmt.Errorf("%w; waited for: %w", context.Cause(ctx), err)
		}
	}
}

// attemptLogin is Dial with one login ID. again says that another one may succeed where this one has failed.
func attemptLogin(ctx context.Context, cfg *Config, newLogin func(*core.Session) (login, error)) (_ *Node, again bool, err error) {
	n := &Node{cfg: *cfg, events: stream.NewEventQueue(func(e *Event) *int { return &e.Missed })}
	n.core = core.New(cfg.core(), nodeOwner{n})
	n.locks, n.ranges = locks.NewTable(n.core, cfg.mistakes, n.cfg.announcement), rangelock.NewTable(n.core, n.makeRoom)
	if n.login, err = newLogin(n.core); err != nil {
		return nil, false, err
	}
	n.jobs = n.login.Jobs()
	if again, err := n.login.LogIn(ctx); err != nil {
		return nil, again, err
	}
	if err := n.start(ctx); err != nil {
		// The servers may have expired the node before it could send a heartbeat.
		return nil, n.login.MayRepeat() && stream.EndsSession(err), fmt.Errorf("node %s: %w", cfg.Node, err)
	}
	return n, false, nil
}

// start waits for the first acknowledged heartbeat, and for the first attempt of each probe.
func (n *Node) start(ctx context.Context) error {
	go n.locks.RunCallbacks() // a callback may wait for all others in Logout
	awaitProbes := n.startProbes()

	if err := n.core.AwaitHeartbeat(ctx); err != nil {
		n.login.Unacknowledged(ctx)
		_ = n.Close()
		return fmt.Errorf("logged in, but no heartbeat was acknowledged: %w", err)
	}
	err := awaitProbes(ctx)
	if err == nil {
		err = n.login.Ready(ctx)
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), core.AbandonTimeout)
		defer cancel()
		lost, logoutErr := n.logout(ctx, core.LogoutMinimum, core.Unusable)
		return errors.Join(err, lost.addTo(logoutErr))
	}
	n.core.Log.Info("node logged in", "peer", n.core.LoginPeer(), "incarnation", n.core.Incarnation())
	return nil
}
