package noded

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

func errConfined(lockspace string) error {
	return gulmerr.New(gulmerr.ErrPermission, "this socket shows only lockspace %q", lockspace)
}

// confinedQuery serves a query on the socket of one lockspace. pass relays it.
func confinedQuery(lockspace string, req proto.Message, user grpc.ServerStream, pass func(proto.Message, func(*transport.Frame) error) error) error {
	var wanted *string
	var empty proto.Message
	send := func(reply *transport.Frame) error { return user.SendMsg(reply) }
	switch req := req.(type) {
	case *gulmv1.LocksRequest:
		wanted, empty = &req.Lockspace, &gulmv1.LocksReply{}
		send = func(reply *transport.Frame) error { return sendWithoutDeadlocks(user, reply) }
	case *gulmv1.LockspacesRequest:
		wanted, empty = &req.Lockspace, &gulmv1.LockspacesReply{}
	case *gulmv1.JournalsRequest:
		wanted, empty = &req.Lockspace, &gulmv1.JournalsReply{}
	default:
		return errConfined(lockspace)
	}
	named := *wanted != ""
	if named && *wanted != lockspace {
		return errConfined(lockspace)
	}

	*wanted = lockspace
	err := pass(req, send)
	switch {
	case !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrNoLockspace):
		return err
	case named: // the server's text suggests the names of other lockspaces
		return gulmerr.New(gulmerr.ErrNoLockspace, "lockspace %q does not exist, or has nothing to list", lockspace)
	}
	return user.SendMsg(empty)
}

// sendWithoutDeadlocks passes on a LocksReply. The servers list the deadlocks of all lockspaces, even if the request names one.
func sendWithoutDeadlocks(user grpc.ServerStream, frame *transport.Frame) error {
	reply := &gulmv1.LocksReply{}
	if err := frame.Read(reply); err != nil {
		return err
	}
	reply.Deadlocks, reply.MoreDeadlocks = nil, false
	return user.SendMsg(reply)
}

// confinedNodes is Nodes on the socket of one lockspace: it leaves out the processes that have not joined it.
func (f *forwarder) confinedNodes(ctx context.Context, lockspace string, req *gulmv1.NodesRequest) (*gulmv1.NodesReply, error) {
	wanted := string(req.GetLockspace())
	if wanted != "" && wanted != lockspace {
		return nil, errConfined(lockspace)
	}
	reply, err := f.nodes(ctx, req)
	joined := reply
	if err == nil && wanted == "" && len(reply.GetNodes()) > 0 {
		joined, err = f.nodes(ctx, &gulmv1.NodesRequest{Lockspace: []byte(lockspace)})
	}
	if err != nil {
		return nil, err
	}
	members := map[uint64]bool{f.node.Session(): true}
	for _, session := range joined.GetMembers() {
		members[session] = true
	}
	for _, n := range reply.GetNodes() {
		n.Sessions = slices.DeleteFunc(n.Sessions, func(s *gulmv1.Session) bool { return !members[s.GetSession()] })
	}
	return reply, nil
}

// admitWatch admits every watcher of nodes. On the socket of one lockspace it sees no processes.
func (s *socket) admitWatch(program grpc.ServerStream, _ *transport.Frame) (grpc.ServerStream, error) {
	if s.lockspaces.ConfinedTo() == "" {
		return program, nil
	}
	return withoutSessions{program}, nil
}

// withoutSessions is a stream of WatchReply.
type withoutSessions struct{ grpc.ServerStream }

// SendMsg implements grpc.ServerStream.
func (w withoutSessions) SendMsg(message any) error {
	frame, ok := message.(*transport.Frame)
	if !ok {
		return gulmerr.New(gulmerr.ErrInternal, "message of type %T is not forwarded", message)
	}
	reply := &gulmv1.WatchReply{}
	if err := frame.Read(reply); err != nil {
		return err
	}
	if node := reply.GetNode(); node != nil {
		node.Sessions = nil
	}
	return w.ServerStream.SendMsg(reply)
}
