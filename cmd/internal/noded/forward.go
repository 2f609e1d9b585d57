package noded

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

const (
	// callTimeout bounds the wait of one call for a master. It is less than programs wait for the answer, so that they
	// learn the reason.
	callTimeout = 2500 * time.Millisecond
	// masterPeriod is how often a call that waits for a master looks for one.
	masterPeriod = 5 * time.Millisecond
	// stoppedPeriod is how often the daemon looks which programs are stopped, or have noted a logout.
	stoppedPeriod = 2 * time.Second
	// pausePerProgram stretches that period for more than 100 programs, since a look costs system calls for each.
	pausePerProgram = 20 * time.Millisecond
)

// forwarder is the service on the socket: it answers what concerns this machine and forwards the rest to
// the master, to which the daemon's own session has a stream.
type forwarder struct {
	node     *client.Node
	programs *programs.Programs
	// share is how many programs one user may have.
	share int
	quota *proc.Ledger
	drain drain
	// feedsIdle: see Settings.WatchdogFeedIdle.
	feedsIdle bool
	log       *slog.Logger
	// calls forwards them to the server with the daemon's own stream.
	calls *transport.Forwarder
	relay relay
	// pacer limits the calls of local users, and sessionPacer those that the servers count apart.
	pacer, sessionPacer pacer
	// countsApart: the servers are known to do that, since they have the level for the first requests of a login.
	countsApart atomic.Bool
	// besideHeartbeats is full during a call on their connection. Several calls would be joined into a large packet.
	besideHeartbeats chan struct{}

	gulmv1.UnimplementedCoreServiceServer
}

func newForwarder(share int, log *slog.Logger) *forwarder {
	f := &forwarder{share: share, quota: proc.NewQuota(share, proc.OpenFiles), log: log, besideHeartbeats: make(chan struct{}, 1)}
	f.pacer.bucket = rate.NewLimiter(userCallRate, userCallBurst)
	f.sessionPacer.bucket = rate.NewLimiter(userSessionRate, userCallBurst)
	f.calls = transport.NewForwarder(func(addr string) (*grpc.ClientConn, error) { return client.Internal().Machine(f.node).Connect(addr) })
	f.relay.calls = transport.NewForwarder(func(addr string) (*grpc.ClientConn, error) {
		return client.Internal().Machine(f.node).ConnectDirect(addr)
	})
	return f
}

// errNoMaster ends the streams of programs when the daemon's own one ends.
var errNoMaster = gulmerr.New(gulmerr.ErrUnavailable, "node daemon has lost its connection to the master")

// master waits until the daemon's session has a stream to a master, and returns the master's address.
func (f *forwarder) master(ctx context.Context) (string, error) {
	for {
		if addr := f.node.Master(); addr != "" {
			return addr, nil
		}
		if err := f.node.Err(); err != nil {
			return "", gulmerr.New(gulmerr.ErrUnavailable, "session of the node daemon is over: %v", err)
		}
		if !timing.Sleep(ctx, masterPeriod) {
			return "", gulmerr.New(gulmerr.ErrUnavailable, "node daemon has no connection to a master of the lock servers")
		}
	}
}

// followMaster ends the streams of programs to a server with which the daemon's own stream has ended. The
// programs attach again, and wait for the next master.
func (f *forwarder) followMaster() {
	for e := range f.node.Events() {
		switch e.Kind {
		case client.EventDisconnected, client.EventExpired:
			f.calls.Cut(errNoMaster, "")
		case client.EventConnected:
			f.connectAhead(e.Server)
		}
	}
}

// connectAhead opens the connection for programs before the first one needs it: by then new connections may be slow or refused.
// The heartbeats keep a connection of their own, which no large message of a program can block.
func (f *forwarder) connectAhead(addr string) {
	_ = f.calls.Call(context.Background(), addr, func(_ context.Context, conn *grpc.ClientConn) error { // the next call reports an error
		conn.Connect()
		return nil
	})
}

// inspectPrograms obeys the notes of programs, and tells the servers which ones are stopped, and ends the runs that stay stopped before
// their command.
func (f *forwarder) inspectPrograms(ctx context.Context) {
	stalls := programs.Stalls{Programs: f.programs}
	for pause := stoppedPeriod; timing.Sleep(ctx, pause); {
		client.Internal().Machine(f.node).ShowStopped(f.programs.Inspect())
		pause = max(stoppedPeriod, time.Duration(len(f.programs.List()))*pausePerProgram)
		pause = min(pause, stalls.End())
	}
}

// masterInTime is master for a call.
func (f *forwarder) masterInTime(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return f.master(ctx)
}

// call makes one call to the master.
func (f *forwarder) call(ctx context.Context, do func(context.Context, gulmv1.CoreServiceClient) error) error {
	ctx, cancel := f.limitCall(ctx)
	defer cancel()
	addr, err := f.masterInTime(ctx)
	if err != nil {
		return err
	}
	return f.calls.Call(ctx, addr, func(ctx context.Context, conn *grpc.ClientConn) error {
		return do(ctx, gulmv1.NewCoreServiceClient(conn))
	})
}

// callSmall is call for one that fits into a packet. While the connection for programs cannot be opened, it takes that of the heartbeats.
func (f *forwarder) callSmall(ctx context.Context, do func(context.Context, gulmv1.CoreServiceClient) error) error {
	if !client.Internal().Machine(f.node).IsBlocked() {
		return f.call(ctx, do)
	}
	select {
	case f.besideHeartbeats <- struct{}{}:
		defer func() { <-f.besideHeartbeats }()
	case <-ctx.Done():
		return ctx.Err()
	}
	ctx, cancel := f.limitCall(ctx)
	defer cancel()
	return client.Internal().Machine(f.node).CallAttached(func(conn *grpc.ClientConn) error { return do(ctx, gulmv1.NewCoreServiceClient(conn)) })
}

func (f *forwarder) limitCall(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(callTimeout, timing.ForRetry(f.node.Expiry()).Slow))
}

// Locate answers for the master: the programs reach it through this daemon.
func (f *forwarder) Locate(ctx context.Context, req *gulmv1.LocateRequest) (*gulmv1.LocateReply, error) {
	var reply *gulmv1.LocateReply
	err := f.query(ctx, func(ctx context.Context, core gulmv1.CoreServiceClient) (err error) {
		if reply, err = core.Locate(ctx, req); err == nil && transport.RelayTarget(ctx) != "" {
			f.relay.learn(reply.GetServers())
		}
		return err
	})
	return reply, err
}

// Expiry implements programs.Servers.
func (f *forwarder) Expiry() time.Duration { return f.node.Expiry() }

// ShowKeepers implements programs.Servers.
func (f *forwarder) ShowKeepers(all []*gulmv1.Keepers) {
	client.Internal().Machine(f.node).ShowKeepers(all)
}

// sendKill is a programs.KillSender.
func (f *forwarder) sendKill(ctx context.Context, req *gulmv1.ReportKillRequest) error {
	own := client.Internal().Machine(f.node).ProgramLogin(&gulmv1.LoginRequest{Program: &gulmv1.Program{}}).GetProgram()
	req.Session, req.LoginId = own.GetDaemon(), own.GetDaemonLoginId()
	return gulmerr.FromStatus(f.call(ctx, func(ctx context.Context, core gulmv1.CoreServiceClient) error {
		_, err := core.ReportKill(ctx, req)
		return err
	}))
}

// Nodes forwards the call.
func (f *forwarder) Nodes(ctx context.Context, req *gulmv1.NodesRequest) (*gulmv1.NodesReply, error) {
	c, err := programs.CallerOf(ctx)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrPermission, "%v", err)
	}
	if lockspace := c.Lockspaces.ConfinedTo(); lockspace != "" {
		req.TokensOf = nil // those sessions may be in other lockspaces
		return f.confinedNodes(ctx, lockspace, req)
	}
	return f.nodes(ctx, req)
}

func (f *forwarder) nodes(ctx context.Context, req *gulmv1.NodesRequest) (*gulmv1.NodesReply, error) {
	var reply *gulmv1.NodesReply
	err := f.query(ctx, func(ctx context.Context, core gulmv1.CoreServiceClient) (err error) {
		reply, err = core.Nodes(ctx, req)
		return err
	})
	return reply, err
}

// admission may refuse a stream by its first message. It returns the stream on which the program gets the replies.
type admission func(program grpc.ServerStream, first *transport.Frame) (grpc.ServerStream, error)

// forward returns the handler of a method whose streams are forwarded unchanged.
func (f *forwarder) forward(method string, admit admission) grpc.StreamHandler {
	return func(_ any, program grpc.ServerStream) error {
		first := &transport.Frame{}
		if err := program.RecvMsg(first); err != nil {
			return err
		}
		program, err := admit(program, first)
		if err != nil {
			return err
		}
		addr, err := f.masterForStream(program.Context(), method)
		if err != nil {
			return err
		}
		return f.calls.Stream(program.Context(), addr, method, program, first)
	}
}

// masterForStream waits until the caller may open a stream to a master, and returns the master's address.
func (f *forwarder) masterForStream(ctx context.Context, method string) (string, error) {
	// In this order, or streams would gather while there is no master, and reach the next one all at once.
	if _, err := f.master(ctx); err != nil {
		return "", err
	}
	pace := f.Pace
	if method == gulmv1.LockService_Session_FullMethodName {
		pace = f.paceSession
	}
	if err := pace(ctx, 1); err != nil {
		return "", err
	}
	if addr := f.node.Master(); addr != "" {
		return addr, nil
	}
	return "", errNoMaster
}

// Attach implements lines.Servers.
func (f *forwarder) Attach(ctx context.Context) (gulmv1.LockService_SessionClient, error) {
	addr, err := f.masterForStream(ctx, gulmv1.LockService_Session_FullMethodName)
	if err != nil {
		return nil, err
	}
	ctx, conn, err := f.calls.Open(ctx, addr)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrUnavailable, "%v", err)
	}
	return gulmv1.NewLockServiceClient(conn).Session(ctx)
}

// admitSession lets only the process that has logged in use its session.
func (f *forwarder) admitSession(program grpc.ServerStream, first *transport.Frame) (grpc.ServerStream, error) {
	message := &gulmv1.SessionRequest{}
	if err := first.Read(message); err != nil {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	r, err := f.programs.Own(program.Context(), message.GetAttach().GetLoginId())
	if err != nil {
		return nil, err
	}
	session := f.programs.Session(r)
	if session == 0 || session != message.GetAttach().GetSession() {
		return nil, gulmerr.New(gulmerr.ErrPermission, "session %d is not that of %v", message.GetAttach().GetSession(), r)
	}
	// The servers do not know that an ended session was a program's, and would take its position for that of the machine.
	if r.Daemon != f.node.Session() {
		return nil, gulmerr.New(gulmerr.ErrNoSession, "session %d has ended with an earlier session of the node daemon", session)
	}
	if message.GetMachine() != nil {
		return nil, gulmerr.New(gulmerr.ErrPermission, "only the node daemon reports the log position of this machine")
	}
	return witnessed{program, f.programs.WitnessGrants(program.Context(), r, client.Internal().Machine(f.node).WitnessProgram(session))}, nil
}

// witnessed is the stream of a program's session, whose replies are recorded before the program can act on them.
type witnessed struct {
	grpc.ServerStream
	note func(*gulmv1.SessionReply) error
}

// SendMsg implements grpc.ServerStream.
func (w witnessed) SendMsg(message any) error {
	frame, ok := message.(*transport.Frame)
	if !ok {
		return gulmerr.New(gulmerr.ErrInternal, "message of type %T is not forwarded", message)
	}
	reply := &gulmv1.SessionReply{}
	if err := frame.Read(reply); err != nil {
		return err
	}
	if err := w.note(reply); err != nil {
		return gulmerr.New(gulmerr.ErrUnavailable, "node daemon cannot pass on a reply: %v", err)
	}
	return w.ServerStream.SendMsg(frame)
}
