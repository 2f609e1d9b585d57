package rpc

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/internal/master"
)

// forwardable has the calls that a standby forwards to the master for callers that do not reach it, and for which roles. Following a
// leader only reads what the standby may read itself, so there it gains nothing by speaking for an operator.
var forwardable = map[string]identity.Role{
	gulmv1.LockService_Session_FullMethodName:    identity.Node,
	gulmv1.CoreService_Login_FullMethodName:      identity.Node,
	gulmv1.CoreService_Logout_FullMethodName:     identity.Node,
	gulmv1.CoreService_ReportKill_FullMethodName: identity.Node,
	gulmv1.CoreService_Nodes_FullMethodName:      identity.Node,
	gulmv1.CoreService_Watch_FullMethodName:      identity.Node,
	gulmv1.LeaderService_Watch_FullMethodName:    identity.Any,
}

type originKey struct{}

// forwardedBy returns the lock server that has forwarded a call, "" for none.
func forwardedBy(ctx context.Context) string {
	o, _ := ctx.Value(originKey{}).(transport.Origin)
	return o.Server
}

// originalCaller returns who has made a call that a lock server forwards. Only a lock server's certificate can speak for
// others, and only in the calls that are forwarded. id is whose certificate the call has.
func (e *Edge) originalCaller(ctx context.Context, method string, id identity.ID) (context.Context, identity.ID, error) {
	origin, forwarded := transport.OriginOf(ctx)
	if !forwarded {
		return ctx, id, nil
	}
	wrong := gulmerr.New(gulmerr.ErrPermission, "%q may not forward %s for %q", id.Name, method, clip(origin.Caller))
	if id.Role&identity.Server == 0 || forwardable[method] == 0 || !e.isMember(origin.Server) {
		return ctx, id, wrong
	}
	if id.Name != "" {
		original, err := identity.Parse(id.Cluster, origin.Caller)
		if err != nil || original.Role&forwardable[method] == 0 || origin.Server != id.Name {
			return ctx, id, wrong
		}
		id = original
	}
	return context.WithValue(ctx, originKey{}, origin), id, nil
}

// errNoMaster ends forwarded calls without a master. It names no address: the caller does not reach the master.
var errNoMaster = gulmerr.ToStatus(gulmerr.NotMaster("", ""))

// masterToForward returns the master if this server forwards a call to it, and "" if it serves the call itself. A call is
// forwarded once only, and only if its caller allows it.
func (e *Edge) masterToForward(ctx context.Context, method string) (master string, err error) {
	if caller(ctx).Role&forwardable[method] == 0 || !transport.MayForward(ctx) || forwardedBy(ctx) != "" {
		return "", nil
	}
	e.cfg.Master.AwaitTakeover(ctx, time.Time{})
	if e.cfg.Master.Serving() {
		return "", nil
	}
	if s := e.cfg.Replica.Status(); !s.Leading && s.Leader != "" {
		return s.Leader, nil
	}
	return "", errNoMaster
}

// checkMaster is for a caller that misses the master. It waits briefly for one, and returns its name if it is this server or
// answers on the connection for forwarded calls. Hearing the master proves less, since a link may fail in one direction.
func (e *Edge) checkMaster(ctx context.Context) (answered string) {
	if caller(ctx).Role&identity.Node != 0 {
		e.cfg.Replica.NodeMissesLeader()
	}
	ctx, cancel := context.WithTimeout(ctx, master.LocateHold(e.cfg.Cluster()))
	defer cancel()
	e.cfg.Master.AwaitTakeover(ctx, time.Now())
	s := e.cfg.Replica.Status()
	if s.Leading || s.Leader == "" {
		return s.Leader
	}
	select {
	case result := <-e.masterCalls.DoChan(s.Leader, func() (any, error) { return e.answersQuickly(s.Leader), nil }):
		if quickly, _ := result.Val.(bool); quickly {
			return s.Leader
		}
	case <-ctx.Done():
	}
	return ""
}

// answersQuickly calls the master. The call outlasts the question of a node, so that a slow connection is open for the next one.
func (e *Edge) answersQuickly(name string) bool {
	began := time.Now()
	ctx, cancel := context.WithTimeout(e.closing, timing.ForRetry(e.cfg.Cluster().Expiry()).Slow)
	defer cancel()
	err := e.forwarder.Call(ctx, e.target(name), func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
		return err
	})
	return err == nil && time.Since(began) < master.LocateHold(e.cfg.Cluster())
}

// origin returns what the master has to know of a call that this server forwards.
func (e *Edge) origin(ctx context.Context) transport.Origin {
	o := transport.Origin{Server: e.cfg.Server, Address: callerAddress(ctx)}
	if id := caller(ctx); id.Name != "" {
		o.Caller = id.String()
	}
	return o
}

// forwardCall forwards a call with one request and one reply to the master.
func (e *Edge) forwardCall(ctx context.Context, master, method string, req any) (any, error) {
	reply := &transport.Frame{}
	err := e.forwarder.Call(e.origin(ctx).Add(ctx), e.target(master), func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, method, req, reply, grpc.ForceCodecV2(transport.Codec()))
	})
	return reply, forwardError(err)
}

// forwardStream forwards a stream to the master.
func (e *Edge) forwardStream(ctx context.Context, master, method string, stream grpc.ServerStream) error {
	return forwardError(e.forwarder.Stream(e.origin(ctx).Add(ctx), e.target(master), method, stream, nil))
}

// forwardError removes the address of the master from a refusal, since the caller does not reach it.
func forwardError(err error) error {
	if errors.Is(err, transport.ErrClosed) || errors.Is(gulmerr.FromStatus(err), gulmerr.ErrNotMaster) {
		return errNoMaster
	}
	return err
}

// FollowMaster ends the streams that are forwarded to another server than the present master. It also keeps the connection to that
// master open, since nodes need it most when the master accepts no new ones.
func (e *Edge) FollowMaster(master string) {
	target := e.target(master)
	e.forwarder.Cut(errNoMaster, target)
	if master == "" || master == e.cfg.Server {
		e.forwarder.CloseUnused() // or it would dial a dead predecessor for as long as this server is the master
		return
	}
	_ = e.forwarder.Call(e.closing, target, func(_ context.Context, conn *grpc.ClientConn) error { // a forwarded call reports an error
		conn.Connect()
		return nil
	})
}
