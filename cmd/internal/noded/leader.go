package noded

import (
	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

// leaderService returns LeaderService as a socket offers it. The master answers each follower itself, so that a daemon that was
// stopped or cut off cannot show an old leader as the current one.
func (f *forwarder) leaderService(s *socket) *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: gulmv1.LeaderService_ServiceDesc.ServiceName, HandlerType: (*any)(nil),
		Streams: []grpc.StreamDesc{{
			StreamName: "Watch", ServerStreams: true, ClientStreams: true,
			Handler: f.forward(gulmv1.LeaderService_Watch_FullMethodName, s.admitFollower),
		}},
	}
}

// admitFollower keeps a follower on the socket of one lockspace within that.
func (s *socket) admitFollower(program grpc.ServerStream, first *transport.Frame) (grpc.ServerStream, error) {
	lockspace := s.lockspaces.ConfinedTo()
	if lockspace == "" {
		return program, nil
	}
	req := &gulmv1.LeaderRequest{}
	if err := first.Read(req); err != nil {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	if string(req.GetLockspace()) != lockspace {
		return nil, errConfined(lockspace)
	}
	return program, nil
}
