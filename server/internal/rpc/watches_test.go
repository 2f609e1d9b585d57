package rpc

import (
	"testing"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func TestStream_LeakedWatchesStopOnlyFurtherOnesOfThatNode(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		open := func(name, method string, meanwhile func()) error {
			stream := &script[any]{ctx: r.connected(r.issue(name))}
			return r.stream(nil, stream, &grpc.StreamServerInfo{FullMethod: method}, func(any, grpc.ServerStream) error {
				meanwhile()
				return nil
			})
		}
		const watch, documented = gulmv1.CoreService_Watch_FullMethodName, 8192
		for range documented - 1 {
			_, err := r.limiter.Watch("node/n1")
			r.must(err)
		}
		r.must(open("node/n1", watch, func() {
			r.wantErr("one more", open("node/n1", watch, func() {}), gulmerr.ErrLimit)
			r.wantErr("one of the health", open("node/n1", healthpb.Health_Watch_FullMethodName, func() {}), gulmerr.ErrLimit)
			r.wantErr("one of a leader", open("node/n1", gulmv1.LeaderService_Watch_FullMethodName, func() {}), gulmerr.ErrLimit)
			r.wantErr("a session", open("node/n1", gulmv1.LockService_Session_FullMethodName, func() {}), nil)
			r.wantErr("another node", open("node/n2", watch, func() {}), nil)
		}))
		r.wantErr("after one has ended", open("node/n1", watch, func() {}), nil)
	})
}
