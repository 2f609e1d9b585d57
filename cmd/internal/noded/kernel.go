package noded

import (
	"log/slog"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/cmd/internal/noded/proc"
)

// kernel is what the daemon asks the operating system. A simulated machine has another one.
type kernel interface {
	proc.Kernel
	// listen creates a socket. The credentials tell which process is at the other end of a connection.
	listen(s *socket) (net.Listener, credentials.TransportCredentials, error)
	// stopKind says why the daemon is asked to end.
	stopKind() stopKind
}

// programsKernel implements programs.Kernel.
type programsKernel struct{ kernel }

func (k programsKernel) ShutsDown() bool { return k.stopKind() == stopForShutdown }

// linux is the kernel of a real machine.
type linux struct {
	proc.Linux
	runDir string
	log    *slog.Logger
}

func (k linux) listen(s *socket) (net.Listener, credentials.TransportCredentials, error) {
	l, err := s.listen(k.runDir, k.log)
	return l, peerCredentials{insecure.NewCredentials(), s}, err
}

func (linux) stopKind() stopKind { return askStopKind() }
