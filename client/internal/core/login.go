package core

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// AbandonTimeout bounds the attempt to log out of a session that its process cannot use.
const AbandonTimeout = 2 * time.Second

// LogoutMinimum is how long a logout waits at least for each of its two steps, even if its context has ended.
const LogoutMinimum = 2 * time.Second

// Ending says why a process logs out.
type Ending int

const (
	// Finished: the process has done its work.
	Finished Ending = iota
	// Brief is Finished for a caller that waits only as long as a working cluster needs, if the logout can continue without it.
	Brief
	// Unusable: the process has never used the session, which may be that of an earlier one.
	Unusable
)

// LoginCall names the login in errors and logs. An application does not know the name of its node, but where it looks for the
// node daemon.
func (c *Config) LoginCall() string {
	if c.Local {
		return "log in at " + c.Socket
	}
	return "log in node " + c.Node
}

// Locate sets Servers. intercept, unless nil, makes each call.
func (s *Session) Locate(intercept grpc.UnaryClientInterceptor) {
	routes := s.cfg.Config
	routes.Intercept = intercept
	s.Servers = route.New(&routes)
}

// LogIn sends the login that request returns, and tries again after errors that may pass. attempted gets the context and the result of
// each attempt, and whether that has reached a server.
func (s *Session) LogIn(
	ctx context.Context, request func() *gulmv1.LoginRequest, attempted func(ctx context.Context, reached bool, err error),
) (master route.Link, reply *gulmv1.LoginReply, err error) {
	master, err = s.Servers.WithMasterInTime(ctx, s.cfg.LoginCall(), s.Servers.Expiry(), func(ctx context.Context, conn *grpc.ClientConn) error {
		err := s.Servers.CheckLevel(ctx, conn)
		if err != nil {
			return err
		}
		var reached peer.Peer
		began := time.Now()
		if reply, err = gulmv1.NewCoreServiceClient(conn).Login(ctx, request(), grpc.Peer(&reached)); err == nil {
			s.Servers.NoteLatency(time.Since(began))
		}
		attempted(ctx, reached.Addr != nil, err)
		return err
	})
	return master, reply, err
}

// Accept takes the reply to the login. After an error the caller logs out.
func (s *Session) Accept(reply *gulmv1.LoginReply) error {
	d, err := live.DeadlinesOf(reply)
	if err != nil {
		return err
	}
	s.number, s.incarnation = reply.GetSession(), reply.GetIncarnation()
	s.heartbeatRate = time.Duration(reply.GetHeartbeatRateMs()) * time.Millisecond
	s.clusterLease = time.Duration(reply.GetClusterLeaseMs()) * time.Millisecond
	s.Servers.SetExpiry(time.Duration(reply.GetExpiryMs()) * time.Millisecond)
	s.Servers.Learn(reply.GetServers()...)
	s.Servers.Remember()

	inFlight := s.cfg.MaxInFlight
	if most := reply.GetMaxInFlight(); most > 0 {
		inFlight = min(inFlight, int(most))
	}
	s.Pipe = stream.NewPipeline(inFlight, s.cfg.BatchLimit)
	s.firstUsed = s.Pipe.SetFirst(reply.GetFirst())
	s.Live = live.New(d, s.owner.Changed)
	return nil
}

// SetNames is for a session that learns the names of its node and cluster from the reply to its login. It comes before Start.
func (s *Session) SetNames(node, cluster string) {
	s.cfg.Node, s.cfg.Cluster = node, cluster
	s.Log = s.cfg.Log.With("node", node)
}

// Start starts the session's goroutines. It takes over the link.
func (s *Session) Start(master route.Link, tap Tap) {
	s.tap, s.loginPeer = tap, master.Addr
	s.Health = live.NewHealth(s.Log, s.Live, func(why error) { s.Stream.Cut(why) })
	s.Stream = stream.New(stream.Config{Session: streamSession{s}, Servers: s.Servers, Live: s.Live, Health: s.Health, Log: s.Log, Local: s.cfg.Local})
	s.Running.Go(func() { s.Live.Run(s.ctx) })
	s.Running.Go(func() {
		select {
		case <-s.firstUsed:
		case <-s.ctx.Done():
		}
		s.Stream.Run(s.ctx, master)
	})
	s.Running.Go(func() { s.Servers.ShowRenewed(s.ctx) })
	s.Running.Go(func() { s.Servers.WatchPaths(s.ctx) })
}

// LoginPeer returns the address of the server that has taken the login.
func (s *Session) LoginPeer() string { return s.loginPeer }

// quietFirstHeartbeat is how long a login waits for its first heartbeat before the log says so.
const quietFirstHeartbeat = 5 * time.Second

// AwaitHeartbeat logs a long wait, since a slow network can keep a session alive whose acknowledgements are all too late.
func (s *Session) AwaitHeartbeat(ctx context.Context) error {
	waits := route.NewWaitLog(&s.cfg.Config, s.cfg.LoginCall())
	late := time.AfterFunc(quietFirstHeartbeat, func() {
		waits.Report(gulmerr.New(gulmerr.ErrUnavailable, "logged in, but no heartbeat is acknowledged in time; see gulm_tool status"))
	})
	defer late.Stop()
	return s.Live.Wait(ctx)
}
