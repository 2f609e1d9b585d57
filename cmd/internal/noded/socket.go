package noded

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"

	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

// nodeSocket is the socket for all lockspaces.
const nodeSocket = "node.sock"

// newSuffix ends the name of a socket until its permissions are set.
const newSuffix = ".new"

// socket is a socket in the run folder. Who may connect to it may join its lockspaces.
type socket struct {
	name string
	// lockspaces are the only ones that programs may join over this socket; none for all.
	lockspaces programs.Scope
	// owner and group may use it, as far as mode lets them.
	owner, group string
	mode         os.FileMode
	// unresolved is why the owner or the group is not known yet, nil if both are.
	unresolved error
}

// listen creates the socket. The folder is locked, so an old one belongs to no living process.
// With resumed, the old one was created with the same settings, so its users keep their access while their directory is down.
func (s *socket) listen(dir string, resumed bool) (*net.UnixListener, error) {
	path := filepath.Join(dir, s.name)
	var former fs.FileInfo
	if resumed {
		former, _ = os.Lstat(path) // without it, access waits for the directory
	}
	for _, old := range []string{path, path + newSuffix} {
		if err := os.Remove(old); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	// Under another name first, so that no program connects before the rights are set.
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path + newSuffix, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	if err := errors.Join(s.setRights(path+newSuffix, former), os.Rename(path+newSuffix, path), s.fillLockspaceDir(dir)); err != nil {
		_ = l.Close()
		return nil, err
	}
	return l, nil
}

// serve returns the gRPC server of a socket.
func (s *socket) server(d *nodeDaemon, creds credentials.TransportCredentials) *grpc.Server {
	f := d.forwarder
	server := grpc.NewServer(
		grpc.Creds(creds), grpc.InTapHandle(f.admitCall), grpc.ForceServerCodecV2(transport.Codec()),
		grpc.UnaryInterceptor(handleCall), grpc.StreamInterceptor(handleStream),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.InitialWindowSize(1<<20), grpc.InitialConnWindowSize(1<<20), grpc.MaxRecvMsgSize(4<<20), grpc.MaxHeaderListSize(16<<10),
	)
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: gulmv1.LockService_ServiceDesc.ServiceName, HandlerType: (*any)(nil),
		Streams: []grpc.StreamDesc{{
			StreamName: "Session", ServerStreams: true, ClientStreams: true,
			Handler: f.forward(gulmv1.LockService_Session_FullMethodName, f.admitSession),
		}},
	}, f)
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: gulmv1.CoreService_ServiceDesc.ServiceName, HandlerType: (*any)(nil),
		Methods: gulmv1.CoreService_ServiceDesc.Methods,
		Streams: []grpc.StreamDesc{{
			StreamName: "Watch", ServerStreams: true, Handler: f.forward(gulmv1.CoreService_Watch_FullMethodName, s.admitWatch),
		}},
	}, f)
	server.RegisterService(f.adminService(s), f)
	server.RegisterService(f.leaderService(s), f)
	gulmv1.RegisterLocalServiceServer(server, f.localService())
	healthpb.RegisterHealthServer(server, &healthService{daemon: d})
	reflection.Register(server) // it shows only the published .proto files, so confined sockets have it too
	return server
}

func handleCall(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (reply any, err error) {
	err = proc.Handle(ctx, func() (err error) {
		reply, err = handler(ctx, req)
		return err
	})
	return reply, statusOf(err)
}

func handleStream(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return statusOf(proc.Handle(stream.Context(), func() error { return handler(srv, stream) }))
}

// statusOf keeps what a lock server has answered.
func statusOf(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	return gulmerr.ToStatus(err)
}
