package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

// Application is what a process brings to its login through the node daemon.
type Application struct {
	// Request is the login, without its ID.
	Request   *gulmv1.LoginRequest
	SinceBoot func() time.Duration
	// AwaitsDaemon: the login is worth repeating although no node daemon has been started.
	AwaitsDaemon bool
}

// Login is one attempt of an application to log in through the node daemon, and the session that results. The node daemon sends the
// heartbeats, and the application reads its proof of life.
type Login struct {
	app  Application
	core *core.Session
	jobs *Session
	// closeProof closes the file with the proof of life, nil without one.
	closeProof func() error
}

// NewLogin returns the login for a new session.
func NewLogin(s *core.Session, app Application) *Login {
	s.Locate(nil)
	app.Request.LoginId = s.LoginID
	return &Login{app: app, core: s, jobs: &Session{
		LoginID: s.LoginID, Local: true, Socket: s.Config().Socket, Servers: s.Servers, Family: NewFamily(s.LoginID, s.Log), Log: s.Log,
	}}
}

// Jobs returns what the jobs of the session need.
func (l *Login) Jobs() *Session { return l.jobs }

// LogIn logs in and starts the session. again says that another login ID may succeed where this one has failed.
func (l *Login) LogIn(ctx context.Context) (again bool, _ error) {
	s := l.core
	if err := CheckDaemon(ctx, &s.Config().Config); err != nil {
		return l.app.AwaitsDaemon && errors.Is(err, gulmerr.ErrUnavailable), err
	}
	s.Servers.UseMemory(transport.MemoryOf(ctx))

	unsure := false // whether an attempt may have left a session, or a record in the node daemon
	request := func() *gulmv1.LoginRequest { return l.app.Request }
	master, reply, err := s.LogIn(ctx, request, func(_ context.Context, reached bool, _ error) { unsure = unsure || reached })
	if err != nil {
		if unsure {
			l.abandon()
		}
		return stream.EndsSession(err), err // the node daemon logs in again
	}

	configured := s.Config().Node
	if err = s.Accept(reply); err == nil {
		err = l.openProof(reply)
	}
	if err != nil {
		master.Release()
		l.Close()
		l.abandon()
		return false, fmt.Errorf("node %s: %w", configured, err)
	}
	s.Start(master, core.NoTap{})
	return false, nil
}

// openProof opens the node daemon's proof of life, and the file that child processes inherit. The application learns the name of its
// node here.
func (l *Login) openProof(reply *gulmv1.LoginReply) error {
	r, err := live.NewProofReader(l.jobs.Socket, reply.GetDaemon(), l.app.SinceBoot)
	if err != nil {
		return fmt.Errorf("client: the node daemon's liveness file is missing; mount the directory of the socket, not the socket alone: %w", err)
	}
	l.core.Live.RelyOn(r)
	l.closeProof = r.Close
	l.core.SetNames(reply.GetNode(), reply.GetCluster())
	l.jobs.Node, l.jobs.Log = reply.GetNode(), l.core.Log
	return l.jobs.Family.Open(l.jobs.Socket)
}

// Unacknowledged logs out of a session that has never been safe: the node daemon would keep it while this process lives.
func (l *Login) Unacknowledged(context.Context) { l.abandon() }

// Ready has nothing to do: the watchdog is that of the node daemon.
func (l *Login) Ready(context.Context) error { return nil }

// MayRepeat is always true.
func (l *Login) MayRepeat() bool { return true }

// LimitDrain returns left: no deadline of the application depends on its logout.
func (l *Login) LimitDrain(left time.Duration) time.Duration { return left }

// Logout ends the session at the node daemon. It continues in the background, so slow servers need not delay the caller.
func (l *Login) Logout(ctx context.Context, why core.Ending) error {
	minimum := core.LogoutMinimum
	if why == core.Brief {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.core.Servers.Allow(core.LogoutMinimum, 2))
		defer cancel()
		minimum = l.grace()
	}
	ctx, stop := route.WithMinimum(ctx, minimum)
	defer stop()
	return l.logout().Send(ctx)
}

// LoggedOut has nothing to do: the node daemon removes the files of the login.
func (l *Login) LoggedOut() {}

// DropExpired frees the node daemon's record of a session that the servers have ended.
func (l *Login) DropExpired() {
	logout := l.logout()
	logout.Request.AfterJobs = true // the daemon needs the record to kill them
	logout.SendWithin(l.grace())
}

// CloseWarning says what the end of the session without a logout means.
func (l *Login) CloseWarning() string {
	return "close releases nothing: locks stay held until this process exits, even after an unlock without a reply"
}

// Close closes the files that the application shares with the node daemon.
func (l *Login) Close() {
	if l.closeProof != nil {
		_ = l.closeProof()
	}
	l.jobs.Family.Close()
}

// abandon logs out of a session that may exist.
func (l *Login) abandon() { l.logout().SendWithin(l.grace()) }

// logout returns the logout of the session, whose login may have failed.
func (l *Login) logout() Logout {
	j, cancelsHold := l.jobs, l.jobs.CancelsHold()
	return Logout{
		Daemon:      j.Servers,
		Request:     &gulmv1.LogoutRequest{Session: l.core.Number(), LoginId: j.LoginID, AfterJobs: j.Awaited(), Run: j.Result()},
		CancelsHold: cancelsHold,
		HasDaemon:   func() bool { return hasDaemon(j.Socket) },
		OnDelay:     func() { l.noteLogout(cancelsHold) },
	}
}

// noteLogout covers a process that exits, executes a command or is stopped before its logout has arrived.
func (l *Login) noteLogout(cancelsHold bool) {
	if err := l.jobs.Family.NoteLogout(l.jobs.Socket, cancelsHold); err != nil {
		l.core.Log.Warn("logout is lost if this process exits before the node daemon answers", "err", err)
	}
}

// grace is how long a call whose context has ended still waits for the node daemon. Where a lost logout costs a fence, it covers a
// restart of the daemon.
func (l *Login) grace() time.Duration {
	if l.app.Request.GetProgram().GetOnEnd() == gulmv1.ProgramEnd_PROGRAM_END_FENCE {
		return core.LogoutMinimum
	}
	return LogoutGrace
}
