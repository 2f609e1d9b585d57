package noded

import (
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/programs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

const (
	// maxQueries fit into one connection to each server, so that local users cannot use up the connections of the node.
	maxQueries = 56
	// maxUserQueries leaves room for other users.
	maxUserQueries = 24
	// rootQueries of maxQueries are only for root.
	rootQueries = 8
	// maxFollowers leaves room for queries that end.
	maxFollowers = 32
	// rootFollowers of maxFollowers are only for root.
	rootFollowers = 4
	// relayTimeout ends a query whose user does not read. Until then it occupies a slot here, and memory of the server.
	relayTimeout = 30 * time.Second
)

// queries has the calls of AdminService that the daemon relays, with their requests. They only read. In development mode the
// servers would accept any call, so this list must not rely on them.
var queries = map[string]proto.Message{
	gulmv1.AdminService_Status_FullMethodName:     (*gulmv1.StatusRequest)(nil),
	gulmv1.AdminService_Locks_FullMethodName:      (*gulmv1.LocksRequest)(nil),
	gulmv1.AdminService_Lockspaces_FullMethodName: (*gulmv1.LockspacesRequest)(nil),
	gulmv1.AdminService_Journals_FullMethodName:   (*gulmv1.JournalsRequest)(nil),
	gulmv1.AdminService_Timeouts_FullMethodName:   (*gulmv1.TimeoutsRequest)(nil),
	gulmv1.AdminService_Fences_FullMethodName:     (*gulmv1.FencesRequest)(nil),
	gulmv1.AdminService_Upgrade_FullMethodName:    (*gulmv1.UpgradeRequest)(nil),
	gulmv1.AdminService_Jobs_FullMethodName:       (*gulmv1.JobsRequest)(nil),
	gulmv1.AdminService_Events_FullMethodName:     (*gulmv1.EventsRequest)(nil),
}

// relay passes the queries of local users to the lock server that they name, with the node's certificate. It needs no master,
// and shares no connection with sessions.
type relay struct {
	calls *transport.Forwarder

	mu sync.Mutex
	// named are the addresses in the newest relayed LocateReply, which the daemon's own session may not have seen.
	named []string
	// running has the queries under way.
	running []slot
}

// slot is a query under way.
type slot struct {
	user jobtree.User
	// follows: it follows the events, and so has no timeout.
	follows bool
}

// learn notes the servers that a lock server has listed.
func (r *relay) learn(servers []*gulmv1.ServerAddress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.named = nil
	for _, s := range servers {
		r.named = append(r.named, s.GetAddress())
	}
}

// begin admits a query of a user. The target must be a lock server: a user must not make the daemon connect elsewhere.
func (r *relay) begin(s slot, target string, known []string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(known, target) && !slices.Contains(r.named, target) {
		return gulmerr.New(gulmerr.ErrInvalid, "node daemon knows no lock server at %.100q", target)
	}
	own, followers := 0, 0
	for _, other := range r.running {
		if other.user == s.user {
			own++
		}
		if other.follows {
			followers++
		}
	}
	limit, followerLimit := maxQueries, maxFollowers
	if !s.user.IsRoot() {
		limit -= rootQueries
		followerLimit -= rootFollowers
	}
	if s.follows && followers >= followerLimit {
		return gulmerr.New(gulmerr.ErrLimit, "node daemon relays events to %d followers already", followers)
	}
	if own >= maxUserQueries || len(r.running) >= limit {
		return gulmerr.New(gulmerr.ErrLimit, "node daemon relays %d queries already, %d of them for this user", len(r.running), own)
	}
	r.running = append(r.running, s)
	return nil
}

func (r *relay) end(s slot) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.running, s)
	r.running = slices.Delete(r.running, i, i+1)
}

// relayCall makes a call on the lock server that the caller has named.
func (f *forwarder) relayCall(ctx context.Context, follows bool, do func(context.Context, *grpc.ClientConn) error) error {
	c, err := programs.CallerOf(ctx)
	if err != nil {
		return gulmerr.New(gulmerr.ErrPermission, "%v", err)
	}
	target, s := transport.RelayTarget(ctx), slot{c.User(), follows}
	if err := f.relay.begin(s, target, f.node.Servers()); err != nil {
		return err
	}
	defer f.relay.end(s)
	if err := f.Pace(ctx, 1); err != nil {
		return err
	}
	return f.relay.call(ctx, s, target, do)
}

// call makes an admitted call.
func (r *relay) call(ctx context.Context, s slot, target string, do func(context.Context, *grpc.ClientConn) error) error {
	if !s.follows {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, relayTimeout)
		defer cancel()
	}
	return r.calls.Call(ctx, target, do)
}

// query makes a call that only reads: on the lock server that the caller has named, or else on the master.
func (f *forwarder) query(ctx context.Context, do func(context.Context, gulmv1.CoreServiceClient) error) error {
	if transport.RelayTarget(ctx) == "" {
		if err := f.Pace(ctx, 1); err != nil {
			return err
		}
		return f.call(ctx, do)
	}
	return f.relayCall(ctx, false, func(ctx context.Context, conn *grpc.ClientConn) error {
		return do(ctx, gulmv1.NewCoreServiceClient(conn))
	})
}

// localService answers the calls that concern only this machine.
type localService struct {
	programs.Service
	forwarder *forwarder
}

func (f *forwarder) localService() localService {
	return localService{programs.Service{Programs: f.programs}, f}
}

// Servers lists the lock servers to which queries can be relayed.
func (l localService) Servers(ctx context.Context, _ *gulmv1.ServersRequest) (*gulmv1.ServersReply, error) {
	c, err := programs.CallerOf(ctx)
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrPermission, "%v", err)
	}
	node := l.forwarder.node
	return &gulmv1.ServersReply{Cluster: node.Cluster(), Addresses: node.Servers(), Lockspace: c.Lockspaces.ConfinedTo()}, nil
}

// adminService returns AdminService as a socket offers it: it relays the queries and rejects all other calls.
func (f *forwarder) adminService(s *socket) *grpc.ServiceDesc {
	all := &gulmv1.AdminService_ServiceDesc
	service := &grpc.ServiceDesc{ServiceName: all.ServiceName, HandlerType: (*any)(nil)}
	add := func(name string) {
		handler := func(_ any, user grpc.ServerStream) error { return f.relayQuery(s, "/"+all.ServiceName+"/"+name, user) }
		service.Streams = append(service.Streams, grpc.StreamDesc{StreamName: name, ServerStreams: true, ClientStreams: true, Handler: handler})
	}
	for _, m := range all.Methods {
		add(m.MethodName)
	}
	for _, m := range all.Streams {
		add(m.StreamName)
	}
	return service
}

// relayQuery serves one call of AdminService.
func (f *forwarder) relayQuery(s *socket, method string, user grpc.ServerStream) error {
	kind, isQuery := queries[method]
	if !isQuery {
		return gulmerr.New(gulmerr.ErrPermission, "permission denied: the node daemon does not relay the operation %s", path.Base(method))
	}
	req := kind.ProtoReflect().New().Interface()
	if err := user.RecvMsg(req); err != nil {
		return err
	}
	pass := func(req proto.Message, send func(*transport.Frame) error) error {
		events, _ := req.(*gulmv1.EventsRequest)
		return f.relayCall(user.Context(), events.GetFollow(), func(ctx context.Context, conn *grpc.ClientConn) error {
			return receiveAll(ctx, conn, method, req, send)
		})
	}
	if lockspace := s.lockspaces.ConfinedTo(); lockspace != "" {
		return confinedQuery(lockspace, req, user, pass)
	}
	return pass(req, func(reply *transport.Frame) error { return user.SendMsg(reply) })
}

// receiveAll makes a call with one request, and passes its replies to send.
func receiveAll(ctx context.Context, conn *grpc.ClientConn, method string, req proto.Message, send func(*transport.Frame) error) error {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method, grpc.ForceCodecV2(transport.Codec()))
	if err != nil {
		return err
	}
	if err := stream.SendMsg(req); err != nil {
		return err
	}
	for err == nil {
		reply := &transport.Frame{}
		if err = stream.RecvMsg(reply); errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = sendUntilDone(ctx, send, reply)
		}
	}
	return err
}

// sendUntilDone gives up on a user who does not read. gRPC has no timeout for sending, but ends it when the handler returns.
func sendUntilDone(ctx context.Context, send func(*transport.Frame) error, reply *transport.Frame) error {
	sent := make(chan error, 1)
	go func() { sent <- send(reply) }()
	select {
	case err := <-sent:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
