package noded

import (
	"context"
	"log/slog"
	"net"
	"os"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	kerneldlm "lock_gulmd/client/kernel"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/storageprobe"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/service"
)

// kernel is what the daemon asks the operating system. A simulated machine has another one.
type kernel interface {
	jobs.Kernel
	// connect is client.Dial over the machine's network.
	connect(ctx context.Context, cfg client.Config) (*client.Node, error)
	// listen creates a socket of a daemon. The credentials tell which process is at the other end of a connection.
	listen(d *nodeDaemon, s *socket) (net.Listener, credentials.TransportCredentials, error)
	// openDLM is the function of that name.
	openDLM(s *Settings, showWaits func([]nodelogin.NodeWait), log *slog.Logger) (dlmControl, error)
	// watchStorage is storageprobe.Watch.
	watchStorage(ctx context.Context, cfg storageprobe.Config)
	// restarts reports whether another process follows if the daemon fails.
	restarts() bool
	// stopKind says why the daemon is asked to end.
	stopKind() stopKind
	// stoppingUnits returns a function that reports whether systemd is about to stop a process, with its unit.
	stoppingUnits() func(pid int) bool
}

// programsKernel implements programs.Kernel.
type programsKernel struct{ kernel }

func (k programsKernel) ShutsDown() bool { return k.stopKind() == stopForShutdown }

// linux is the kernel of a real machine.
type linux struct{ proc.Linux }

func newLinux() linux { return linux{proc.Linux{Proof: &kerneldlm.SilenceReader{}}} }

func (linux) StartGuard(runDir string) (jobtree.Process, net.Conn, error) {
	return jobs.StartGuard(runDir)
}

func (linux) connect(ctx context.Context, cfg client.Config) (*client.Node, error) {
	return client.Dial(ctx, cfg)
}

func (linux) listen(d *nodeDaemon, s *socket) (net.Listener, credentials.TransportCredentials, error) {
	l, err := s.listen(d.settings.RunDir, d.settings.resumed)
	if err != nil {
		return nil, nil, err
	}
	d.expectSocket(s)
	return d.forwarder.quota.Listener(l, s.lockspaces.ConfinedTo()), peerCredentials{insecure.NewCredentials(), s}, nil
}

func (linux) openDLM(s *Settings, showWaits func([]nodelogin.NodeWait), log *slog.Logger) (dlmControl, error) {
	return openDLM(s, showWaits, log)
}

func (linux) watchStorage(ctx context.Context, cfg storageprobe.Config) { storageprobe.Watch(ctx, cfg) }

func (linux) stopKind() stopKind { return askStopKind() }

func (linux) stoppingUnits() func(int) bool { return askStoppingUnits() }

func (linux) restarts() bool { return os.Getenv(service.NotifyEnv) != "" || service.BridgeFor() != 0 }
