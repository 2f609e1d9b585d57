package machine

import (
	"fmt"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// ProgramLogin completes the login of a local program, for which this node daemon vouches.
func (l *Login) ProgramLogin(req *gulmv1.LoginRequest) *gulmv1.LoginRequest {
	own := l.request()
	req.Cluster, req.Node, req.BootId, req.Hardware, req.Container = own.GetCluster(), own.GetNode(), own.GetBootId(), own.GetHardware(), own.GetContainer()
	req.Program.Daemon, req.Program.DaemonLoginId = l.core.Number(), l.core.LoginID
	return req
}

// WitnessProgram is for the node daemon, which calls the result with each message of one stream of a program's session
// before it passes the message on. After an error it ends the stream instead. So the log position of the machine covers
// the program, also after a restart of the daemon.
func (l *Login) WitnessProgram(uint64) func(*gulmv1.SessionReply) error {
	if l.cfg.RunDir == "" {
		return func(*gulmv1.SessionReply) error { return errNoDaemon }
	}
	return l.record.Stream().Note
}

// errNoDaemon rejects calls that only the node daemon makes.
var errNoDaemon = fmt.Errorf("client: only the node daemon, which sets Config.RunDir, has applications: %w", gulmerr.ErrInvalid)

// ShowStopped says which programs of this node daemon are stopped, by their sessions, up to 1024. The
// servers show them from the next heartbeat on.
func (l *Login) ShowStopped(sessions []uint64) {
	l.reports.ShowStopped(sessions)
}

// ShowKeepers says which processes keep the locks of this node daemon's finished applications, for up to 1024 sessions. The
// servers show them from the next heartbeat on. The caller does not change them any more.
func (l *Login) ShowKeepers(keepers []*gulmv1.Keepers) {
	l.reports.ShowKeepers(keepers)
}

// WitnessLogout is for the node daemon, before it asks the servers to end the session of a program. It calls the result
// with LogoutReply.no_orphans before Config.Holds omits the program. After an error it repeats the logout.
func (l *Login) WitnessLogout() func(noOrphans bool) error {
	return l.guard.WitnessLogout()
}

// Connect returns a connection to a lock server, with the settings of the node's own one, for calls that
// this package does not make. The server may forward them to the master. The caller closes the connection.
func (l *Login) Connect(addr string) (*grpc.ClientConn, error) {
	conn, err := l.core.Servers.Connect(route.Way{Addr: addr, Forwards: true}, l.core.Stream.WatchRelayed())
	if err == nil {
		go l.core.Stream.ReportBlocked(conn, addr)
	}
	return conn, err
}

// IsBlocked reports whether a connection of Connect cannot be opened to the server with the node's stream.
func (l *Login) IsBlocked() bool { return l.core.Stream.Blocked() != nil }

// CallAttached makes a call on the connection of the node's stream. Request and reply must be small, or they could block the heartbeats.
func (l *Login) CallAttached(call func(*grpc.ClientConn) error) error {
	return l.core.Servers.CallAttached(call)
}

// ConnectDirect is Connect for calls that the server itself is to answer, even if it is not the master.
func (l *Login) ConnectDirect(addr string) (*grpc.ClientConn, error) {
	return l.core.Servers.Connect(route.Way{Addr: addr, Forwards: false})
}

// Proven returns the present proof of life, for LongestSilence.
func (l *Login) Proven() time.Duration { return live.Proven(l.cfg.RunDir) }

// LongestSilence returns the longest silence in which the node has lost its locks since a result of Proven, also under an earlier
// process. One that still lasts does not count.
func (l *Login) LongestSilence(proven time.Duration) time.Duration {
	return live.LongestSilence(l.cfg.RunDir, proven)
}

// Allow returns a timeout for so many answers of the master in a row: limit, or twice their measured time if that is longer.
func (l *Login) Allow(limit time.Duration, answers int) time.Duration {
	return l.core.Servers.Allow(limit, answers)
}
