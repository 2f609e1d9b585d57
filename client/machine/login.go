package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/logpos"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

// Login is one attempt of a process to log in by itself, and the session that results.
type Login struct {
	*Machine
	core    *core.Session
	jobs    *job.Session
	kernel  Kernel
	reports live.Board
	// replaces is for the next attempt to log in; see blockingIncarnation.
	replaces uint64
	// takesOver: an earlier process has used the session, and no stream has begun since.
	takesOver atomic.Bool
	// known is what the reply to the login has said about the watchdog.
	known *gulmv1.KnownWatchdog
	// closeProof closes the file with the proof of life, nil without one.
	closeProof func() error
	record     *logpos.Record

	// The session's mutex protects the rest.
	// checked is what record had when the newest stream was requested, and requested is that stream. recorded is the newest
	// one that was attached, and covered says that it has had an index.
	checked   logpos.Position
	requested *logpos.Stream
	recorded  *logpos.Stream
	covered   bool
}

// NewLogin returns the login for a new session, or for that which the former node daemon has left.
func (m *Machine) NewLogin(s *core.Session) (*Login, error) {
	l := &Login{Machine: m, core: s}
	l.kernel.login = l
	cfg := s.Config()

	err := l.openRecord()
	s.Locate(l.record.Intercept)
	if m.cfg.RunDir != "" && err == nil {
		err = l.keepLogin()
		if expiry := s.Servers.Recall(l.takesOver.Load()); l.takesOver.Load() {
			s.Servers.SetExpiry(cmp.Or(expiry, timing.DefaultExpiry))
		}
	}

	l.jobs = &job.Session{Node: cfg.Node, LoginID: s.LoginID, Socket: cfg.Socket, Servers: s.Servers, Family: job.NewFamily(s.LoginID, s.Log), Log: s.Log}
	if m.isReplaceable() {
		l.jobs.Family.ShowLogin(cfg.Cluster, cfg.Node, m.process.BootID)
	}
	if err != nil {
		l.closeFiles()
		return nil, err
	}
	return l, nil
}

// Jobs returns what the jobs of the session need.
func (l *Login) Jobs() *job.Session { return l.jobs }

// LogIn logs in and starts the session. No other login ID would succeed where this one has failed, so again is false.
func (l *Login) LogIn(ctx context.Context) (again bool, _ error) {
	s := l.core
	s.Servers.UseMemory(transport.MemoryOf(ctx))
	l.jobs.Family.LogOutFormer(ctx, l.logOutLogin)

	unsure := false // whether an attempt may have left a session
	master, reply, err := s.LogIn(ctx, l.request, func(ctx context.Context, _ bool, err error) {
		// Each attempt has a deadline, which the server can report before the timer of ctx has fired.
		deadline, _ := ctx.Deadline()
		unsure = unsure || ctx.Err() != nil || !time.Now().Before(deadline)
		l.noteRejection(err)
	})
	if err != nil {
		if unsure {
			l.abandon(ctx)
		} else {
			err = errors.Join(err, l.jobs.Family.HideLogin())
		}
		l.closeFiles()
		return false, err
	}

	if err := s.Accept(reply); err != nil {
		master.Release()
		l.abandon(ctx)
		l.closeFiles()
		return false, fmt.Errorf("node %s: %w", s.Config().Node, err)
	}
	if err := l.openProof(); err != nil {
		master.Release()
		l.closeFiles()
		l.abandon(ctx)
		return false, fmt.Errorf("node %s: %w", s.Config().Node, err)
	}
	l.known = reply.GetWatchdog()
	s.Start(master, tap{l})
	s.Running.Go(func() { l.jobs.Family.WatchFormer(s.Context(), s.Servers.Expiry()/4, l.logOutLogin) })
	return false, nil
}

// request returns a new login with the session's ID.
func (l *Login) request() *gulmv1.LoginRequest {
	cfg, p := l.core.Config(), &l.process
	return &gulmv1.LoginRequest{
		Cluster: cfg.Cluster, Node: cfg.Node, BootId: p.BootID, LoginId: l.core.LoginID, Process: p.Name,
		Unimportant: p.Unimportant, Locked: p.Locked, Container: *p.Container,
		Replaces: l.replaces, Hardware: l.hardware, TakesOver: l.takesOver.Load(), WatchdogUse: l.guard.FirstUse(), Job: p.Job,
		PlannedWatchdogMs: l.guard.Planned(),
	}
}

// noteRejection acts on the result of one attempt to log in.
func (l *Login) noteRejection(err error) {
	l.replaces = blockingIncarnation(err)
	err = gulmerr.FromStatus(err)
	hasFailed := errors.Is(err, gulmerr.ErrNodeExpired) || errors.Is(err, gulmerr.ErrNotFenced) || errors.Is(err, gulmerr.ErrFenceLied)
	if hasFailed && l.cfg.OnExpired != nil {
		l.cfg.OnExpired()
	}
}

// blockingIncarnation returns the earlier incarnation of this node that a refused login names, 0 for
// none. The next login says that it has ended, since this process runs on the same machine after a
// reboot. The number comes from the refusal, so an old message of another boot cannot contain it.
func blockingIncarnation(err error) uint64 {
	number, parseErr := strconv.ParseUint(gulmerr.Meta(gulmerr.FromStatus(err), gulmerr.MetaIncarnation), 10, 64)
	if parseErr != nil {
		return 0
	}
	return number
}

// Unacknowledged is for a session that has never been safe. It logs out if the caller has given up; otherwise the servers have ended it.
func (l *Login) Unacknowledged(ctx context.Context) {
	if ctx.Err() != nil {
		l.abandon(ctx)
	}
}

// MayRepeat is false once a watchdog is armed: after the end of this session, that is about to reset the machine.
func (l *Login) MayRepeat() bool { return !l.guard.Armed() }

// Close stops feeding the watchdog, and closes the files. The session's goroutines have ended.
func (l *Login) Close() {
	l.guard.Close()
	l.closeFiles()
}

func (l *Login) closeFiles() {
	if l.closeProof != nil {
		_ = l.closeProof()
	}
	l.record.Close()
	l.jobs.Family.Close()
}
