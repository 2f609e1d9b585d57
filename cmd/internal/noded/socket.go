package noded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"
	"google.golang.org/grpc/status"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/noded/quota"
	"lock_gulmd/proto/forward"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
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
}

// listen creates the socket. The folder is locked, so an old one belongs to no living process.
func (s *socket) listen(dir string, log *slog.Logger) (*net.UnixListener, error) {
	path := filepath.Join(dir, s.name)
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
	if err := errors.Join(s.setRights(path+newSuffix, log), os.Rename(path+newSuffix, path), s.fillLockspaceDir(dir)); err != nil {
		_ = l.Close()
		return nil, err
	}
	return l, nil
}

// setRights gives the socket to its owner and group. A group that does not exist is no error: only the
// owner may use the socket then.
func (s *socket) setRights(path string, log *slog.Logger) error {
	mode := s.mode
	uid, gid := -1, -1
	if s.owner != "" {
		var err error
		if uid, err = userID(s.owner); err != nil {
			return fmt.Errorf("socket %s: %w", s.name, err)
		}
	}
	if s.group != "" {
		var err error
		if gid, err = groupID(s.group); jobtree.IsTransient(err) {
			return fmt.Errorf("socket %s: %w", s.name, err)
		} else if err != nil {
			log.Warn("only the owner of the socket may use it", "file", s.name, "err", err)
			mode &^= 0o070
		}
	}
	if uid >= 0 || gid >= 0 {
		if err := os.Chown(path, uid, gid); err != nil {
			return err
		}
	}
	return os.Chmod(path, mode)
}

// userID returns the ID of a user's name or number, as chown(1) does; -1 with an error.
func userID(name string) (int, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return numericID(name, err)
	}
	return strconv.Atoi(u.Uid)
}

// groupID does the same for a group.
func groupID(name string) (int, error) {
	g, err := user.LookupGroup(name)
	if err != nil {
		return numericID(name, err)
	}
	return strconv.Atoi(g.Gid)
}

func numericID(name string, unknown error) (int, error) {
	id, err := strconv.ParseUint(name, 10, 31)
	if err != nil {
		return -1, unknown
	}
	return int(id), nil
}

// serve returns the gRPC server of a socket.
func (s *socket) server(d *nodeDaemon, creds credentials.TransportCredentials) *grpc.Server {
	f := d.forwarder
	server := grpc.NewServer(
		grpc.Creds(creds), grpc.InTapHandle(f.admitCall), grpc.ForceServerCodecV2(forward.Codec()),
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
	gulmv1.RegisterLocalServiceServer(server, f.localService())
	healthpb.RegisterHealthServer(server, &healthService{daemon: d})
	reflection.Register(server) // it shows only the published .proto files, so confined sockets have it too
	return server
}

func handleCall(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (reply any, err error) {
	err = quota.Handle(ctx, func() (err error) {
		reply, err = handler(ctx, req)
		return err
	})
	return reply, statusOf(err)
}

func handleStream(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return statusOf(quota.Handle(stream.Context(), func() error { return handler(srv, stream) }))
}

// statusOf keeps what a lock server has answered.
func statusOf(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	return gulmerr.ToStatus(err)
}
