package noded

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// firstPID is above the pids of real processes.
const firstPID = 1 << 23

// machine is one boot of a simulated node with a node daemon and local programs. It is their kernel.
// Each process has a host of its own on the simulated network, so that it can be killed and stopped.
type machine struct {
	sim    *simulation
	boot   *gulmtest.Boot
	ctx    context.Context // ends with the boot
	name   string
	number int // of the boot, among those of this machine
	runDir string
	booted time.Time
	host   *gulmtest.Host // of the daemon
	// shutdown is closed when the machine begins to shut down.
	shutdown chan struct{}
	// dog is nil without a watchdog.
	dog *simDog
	// incarnation is that of the daemon's newest login, 0 before the first and after a logout.
	incarnation atomic.Uint64
	// bootID is nil until a node daemon has begun to log in.
	bootID atomic.Pointer[string]
	// firstLoginAt is when a daemon first logged in, in nanoseconds since 1970; 0 before.
	firstLoginAt atomic.Int64
	// shutDownAt is the same for the start of its shutdown.
	shutDownAt atomic.Int64
	// stops counts how often a node daemon was asked to stop. earlierStops is that number at the start of the newest one.
	stops, earlierStops atomic.Int32
	// loggedOut: its newest daemon has logged out. isOffInOrder: it was switched off after that, and after its lock server had left or failed.
	loggedOut, isOffInOrder atomic.Bool
	// suspended: it has been in touch with the servers during the operator's present pause of fencing.
	suspended atomic.Bool
	// pinnedAt is when a missing lock server last kept its watchdog pinned, in nanoseconds since 1970.
	pinnedAt atomic.Int64
	// failsItself: a step has made its node daemon stop the heartbeats.
	failsItself atomic.Bool
	// noSocket: a node daemon cannot create its sockets.
	noSocket atomic.Bool
	// keptDown counts the reasons for which no node daemon starts.
	keptDown atomic.Int32
	frozen   frozen
	// failures is nil unless system calls of the node daemon fail.
	failures atomic.Pointer[failures]
	link     link
	// hadFileErrors: calls for files have failed, perhaps also a removal.
	hadFileErrors atomic.Bool
	// kernel is nil unless the machine has a DLM.
	kernel *simKernel

	mu        sync.Mutex
	processes map[string]*simulated // by host
	daemon    *daemonRun            // nil while none runs
	// guards has the function that ends each running guard.
	guards map[jobtree.Process]context.CancelFunc
	// kills has by pid when a daemon first signalled a program, for which it owes a report.
	kills map[int]time.Time
	// damaged has the names of the files that steps have damaged, with the pid of each record.
	damaged map[string]int
	silence silences
	// typo is a line that the settings file has too many.
	typo string
	// killed are node daemons whose goroutines have not noticed yet that they are dead.
	killed sync.WaitGroup
}

func (s *simulation) newMachine(ctx context.Context, boot *gulmtest.Boot) *machine {
	m := &machine{
		sim: s, boot: boot, ctx: ctx, name: boot.Node().Name, booted: time.Now(), processes: map[string]*simulated{}, shutdown: make(chan struct{}),
		kills: map[int]time.Time{}, damaged: map[string]int{}, guards: map[jobtree.Process]context.CancelFunc{},
	}
	if last := s.machine(m.name); last != nil {
		m.number = last.number + 1
		_ = os.RemoveAll(last.runDir) // see simulation.close
	}
	m.host = s.cluster.Net.Host(m.name)
	if s.cluster.Config.IsServer(m.name) { // that host is the lock server's
		m.host = s.cluster.Net.Host(m.name + "-noded")
	}
	var err error
	if m.runDir, err = os.MkdirTemp(s.dir, m.name+"-"); err != nil { // empty after a boot
		s.t.Errorf("%v", err)
	}
	m.setLink(false)
	m.kernel = s.kernels.newKernel(m)
	if s.guard != nil {
		m.dog = &simDog{machine: m, pipe: -1}
	}
	return m
}

// simCredentials name the process at the other end of a simulated connection.
type simCredentials struct {
	credentials.TransportCredentials
	machine *machine
	socket  *socket
}

// ServerHandshake implements credentials.TransportCredentials.
func (c simCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c.machine.mu.Lock()
	defer c.machine.mu.Unlock()
	p := c.machine.processes[conn.RemoteAddr().(gulmtest.Addr).Host]
	if p == nil || isClosed(p.ended) { // nil if it is of an earlier boot
		return nil, nil, errors.New("no such process")
	}
	p.connections++
	return &countedConn{conn, c.machine, p, sync.Once{}}, programs.Caller{
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, Process: p.Process, Lockspaces: c.socket.lockspaces,
	}, nil
}

// countedConn tells when a process has no connection any more.
type countedConn struct {
	net.Conn
	machine *machine
	process *simulated
	once    sync.Once
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.once.Do(func() {
		c.machine.mu.Lock()
		defer c.machine.mu.Unlock()
		c.process.connections--
		c.process.lastClosed = time.Now()
	})
	return c.Conn.Close()
}

// awaitDisconnect is a planted fault: it returns when a process has had no connection for a while.
func (m *machine) awaitDisconnect(ctx context.Context, p *simulated) error {
	for !isClosed(p.ended) {
		timing.Sleep(ctx, 100*time.Millisecond)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		m.mu.Lock()
		gone := p.connections == 0 && time.Since(p.lastClosed) > 200*time.Millisecond
		m.mu.Unlock()
		if gone {
			return nil
		}
	}
	return nil
}

// Clone implements credentials.TransportCredentials.
func (c simCredentials) Clone() credentials.TransportCredentials { return c }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// dial logs a process in as a program. The clock of its time namespace is ahead by offset.
func (m *machine) dial(ctx context.Context, p *simulated, name string, onEnd client.ProgramEnd, offset time.Duration) (*client.Node, error) {
	return m.boot.Dial(ctx, m.asProgram(p, name, onEnd, offset))
}

// asProgram returns what makes a configuration that of a program; see dial.
func (m *machine) asProgram(p *simulated, name string, onEnd client.ProgramEnd, offset time.Duration) func(*client.Config) {
	return func(cfg *client.Config) {
		dial := p.host.Dialer()
		cfg.Cluster, cfg.Node, cfg.Servers = "", "", nil
		cfg.BootID, cfg.Machine, cfg.Container = "", "", nil
		cfg.PauseMin, cfg.PauseMax = m.sim.retryPause, m.sim.retryPause
		cfg.Socket, cfg.Process, cfg.OnEnd, cfg.SinceBoot = m.socket(), name, onEnd, m.sinceBoot(offset)
		cfg.Dialer = func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, m.host.Name()+":"+nodeSocket) }
	}
}

// socket returns the path of the daemon's socket.
func (m *machine) socket() string { return filepath.Join(m.runDir, nodeSocket) }
