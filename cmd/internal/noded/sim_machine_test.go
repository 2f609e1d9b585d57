//go:build e2e

package noded

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client"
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
	// incarnation is that of the daemon's newest login, 0 before the first.
	incarnation atomic.Uint64

	mu        sync.Mutex
	processes map[string]*simulated // by host
	slots     []*simulated          // the newest program in each
	daemon    *daemonRun            // nil while none runs
	// killed are node daemons whose goroutines have not noticed yet that they are dead.
	killed sync.WaitGroup
}

// daemonRun is one process of the node daemon.
type daemonRun struct {
	*nodeDaemon
	signals chan os.Signal
	kill    context.CancelFunc
	over    chan struct{}
}

func (s *simulation) newMachine(ctx context.Context, boot *gulmtest.Boot) *machine {
	m := &machine{
		sim: s, boot: boot, ctx: ctx, name: boot.Node().Name, booted: time.Now(), processes: map[string]*simulated{}, shutdown: make(chan struct{}),
	}
	if last := s.machine(m.name); last != nil {
		m.number = last.number + 1
	}
	m.host = s.cluster.Net.Host(m.name)
	if s.cluster.Config.IsServer(m.name) { // that host is the lock server's
		m.host = s.cluster.Net.Host(m.name + "-noded")
	}
	var err error
	if m.runDir, err = os.MkdirTemp(s.dir, m.name+"-"); err != nil { // empty after a boot
		s.t.Errorf("%v", err)
	}
	if s.guard != nil {
		m.dog = &simDog{machine: m, pipe: -1}
	}
	return m
}

// listen implements kernel.
func (m *machine) listen(s *socket) (net.Listener, credentials.TransportCredentials, error) {
	l, err := m.host.Listen(s.name)
	return l, simCredentials{insecure.NewCredentials(), m, s}, err
}

// stopKind implements kernel.
func (m *machine) stopKind() stopKind {
	if isClosed(m.shutdown) {
		return stopForShutdown
	}
	return stopUnmanaged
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

// run is the work of one boot: a node daemon, which is started again whenever it ends, and programs that
// come and go. If the machine shuts down, the daemon ends last.
func (m *machine) run(ctx context.Context, programs int) {
	var all, daemon sync.WaitGroup
	defer m.dog.start()()
	restarts := m.sim.seed.Rand(fmt.Sprintf("%s/%d", m.name, m.number))
	powered, off := context.WithCancel(ctx)
	daemon.Go(func() {
		for powered.Err() == nil {
			if m.runDaemon(powered) && isClosed(m.shutdown) {
				return
			}
			timing.Sleep(powered, time.Duration(100+restarts.IntN(m.sim.downtime))*time.Millisecond)
		}
	})
	for slot := range programs {
		actor := fmt.Sprintf("%s/%d/%d", m.name, m.number, slot)
		rnd := m.sim.seed.Rand(actor)
		all.Go(func() {
			for i := 0; ctx.Err() == nil && !isClosed(m.shutdown); i++ {
				plan := planProgram(rnd, fmt.Sprintf("p%d.%d.%d", m.number, slot, i))
				m.sim.log.Debug("operation", "actor", actor, "plan", plan)
				m.runProgram(ctx, slot, plan)
				timing.Sleep(ctx, time.Duration(rnd.IntN(500))*time.Millisecond)
			}
		})
	}
	select {
	case <-ctx.Done():
	case <-m.shutdown:
	}
	all.Wait()
	m.stopDaemon()
	defer m.killed.Wait()
	defer time.AfterFunc(time.Minute, off).Stop()
	daemon.Wait()
	off()
}

// runDaemon runs a node daemon until it ends or is killed. It returns true if it has logged out.
func (m *machine) runDaemon(ctx context.Context) (loggedOut bool) {
	m.host.Start()
	unlock, err := lockFolder(m.runDir)
	if err != nil {
		m.sim.t.Errorf("%v", err)
		return false
	}
	defer unlock()
	alive, kill := context.WithCancel(ctx)
	defer kill()
	log := m.sim.log.With("host", m.name)
	settings := m.dog.plug(&Settings{Cluster: "sim", Name: m.name, RunDir: m.runDir, SessionsPerUser: 1024, simulatedBoot: m.name})
	d, err := newDaemon(settings, daemonKernel{m, alive}, log)
	if err != nil {
		m.sim.t.Errorf("%v", err)
		return false
	}
	defer d.programs.Close()

	stop := context.AfterFunc(ctx, m.host.PowerOff)
	defer func() {
		if stop() && ctx.Err() != nil { // the end of ctx has reached alive first, and serve would never return
			m.host.PowerOff()
		}
	}()
	run := &daemonRun{nodeDaemon: d, signals: make(chan os.Signal, 1), kill: kill, over: make(chan struct{})}
	defer close(run.over)
	if isClosed(m.shutdown) {
		run.signals <- syscall.SIGTERM
	}
	m.setDaemon(run)
	defer m.setDaemon(nil)
	d.forwarder.node, err = m.boot.Dial(alive, func(cfg *client.Config) {
		own := d.config()
		cfg.Process, cfg.Unimportant, cfg.RunDir, cfg.Programs = own.Process, own.Unimportant, own.RunDir, own.Programs
		cfg.ProgramNames, cfg.Watchdog, cfg.Holds = own.ProgramNames, own.Watchdog, own.Holds
		if m.sim.fault == alwaysIdle {
			cfg.Holds = func() bool { return false }
		}
		cfg.Probes = own.Probes[len(own.Probes)-1:] // the others look at the real machine
		cfg.SinceBoot, cfg.Dialer = m.sinceBoot(0), m.sim.cluster.Dialer(m.host.Name())
		cfg.PauseMin, cfg.PauseMax = m.sim.retryPause, m.sim.retryPause
		cfg.Socket, cfg.OnExpired = m.socket(), own.OnExpired
	})
	if err != nil {
		return false
	}
	m.incarnation.Store(d.forwarder.node.Incarnation())
	if m.sim.fault == daemonFirst {
		m.killed.Go(func() { run.logoutFirst(alive) }) // a logout outlasts its context
	}
	served := make(chan error, 1)
	m.killed.Go(func() { served <- d.serve(run.signals) })
	select {
	case err := <-served:
		if err == nil {
			return d.stop != stopForRestart
		}
		log.Info("node daemon ended", "err", err)
	case <-alive.Done():
	}
	return false
}

func (m *machine) setDaemon(run *daemonRun) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.daemon = run
}

// killDaemon kills the node daemon: from now on nothing of it reaches the network.
func (m *machine) killDaemon() { m.tryKillDaemon() }

// tryKillDaemon is killDaemon, and reports whether there was one.
func (m *machine) tryKillDaemon() bool {
	m.mu.Lock()
	run := m.daemon
	m.mu.Unlock()
	if run == nil {
		return false
	}
	m.dog.unplug()
	m.host.Crash()
	run.kill()
	<-run.over
	return true
}

// logoutFirst is a planted fault: a daemon that is asked to stop ends the sessions of its programs, which
// still run, so that it can log out.
func (run *daemonRun) logoutFirst(ctx context.Context) {
	select {
	case <-run.signals:
	case <-ctx.Done():
		return
	}
	for _, r := range run.programs.List() {
		_ = run.programs.EndSession(ctx, r)
	}
	_ = run.forwarder.node.Logout(ctx)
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
		cfg.PauseMin, cfg.PauseMax = m.sim.retryPause, m.sim.retryPause
		cfg.Socket, cfg.Process, cfg.OnEnd, cfg.SinceBoot = m.socket(), name, onEnd, m.sinceBoot(offset)
		cfg.Dialer = func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, m.host.Name()+":"+nodeSocket) }
	}
}

// socket returns the path of the daemon's socket.
func (m *machine) socket() string { return filepath.Join(m.runDir, nodeSocket) }

// programPlan is the life of one program. It is drawn as a whole, so that the fate of one does not change the next.
type programPlan struct {
	name                       string
	offset, hold, life, ending time.Duration
	way                        int
	failsMachine               bool
}

func planProgram(rnd *rand.Rand, name string) programPlan {
	return programPlan{
		name: name, offset: []time.Duration{0, 0, -7 * time.Second, -20 * time.Second}[rnd.IntN(4)],
		hold: time.Millisecond + upTo(rnd, 3000), life: upTo(rnd, 15_000), ending: upTo(rnd, 10_000), way: rnd.IntN(4), failsMachine: rnd.IntN(8) == 0,
	}
}

// runProgram runs a program until it ends in one way or another.
func (m *machine) runProgram(ctx context.Context, slot int, plan programPlan) {
	p, s := m.start(), m.sim
	m.mu.Lock()
	m.slots[slot] = p
	m.mu.Unlock()
	defer func() {
		if ctx.Err() == nil { // otherwise the daemon has ended, too
			m.end(p)
		}
	}()
	name, onEnd := plan.name, client.ReleaseLocks
	switch slot {
	case 0:
		name, onEnd = "keeper", client.KeepLocks
	case 1:
		name, onEnd = "agent", client.FenceNode
	}
	limited, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	node, err := m.dial(limited, p, name, onEnd, plan.offset)
	if err != nil {
		s.hit("program not logged in")
		return
	}

	alive, kill := context.WithCancel(ctx)
	defer kill()
	ask, stopAsking := context.WithCancel(alive)
	defer stopAsking()
	var work sync.WaitGroup
	work.Go(func() {
		if onEnd == client.KeepLocks {
			s.kept.use(alive, ask, m, node, plan.hold)
			return
		}
		s.work.Work(alive, ask, gulmtest.Process{Boot: m.boot, Host: p.work, Name: plan.name, KeepsLocks: onEnd == client.KeepLocks}, node)
	})
	m.live(alive, node, plan.life, plan.ending)

	switch way := m.wayToEnd(plan, onEnd); {
	case ctx.Err() != nil || node.Err() != nil:
	case way == 0:
		stopAsking()
		work.Wait()
		limit := 5 * time.Second
		if onEnd == client.FenceNode {
			limit = time.Minute // to give up fails the machine, unless that shuts down
		}
		logout, cancel := context.WithTimeout(alive, limit)
		defer cancel()
		if node.Logout(logout) == nil {
			s.hit("program logged out")
		}
	case way == 1 && onEnd == client.ReleaseLocks:
		s.hit("program left children")
		m.end(p) // the file that its children keep locked is closed below
		stopAsking()
		work.Wait()
	default:
		s.hit("program killed")
	}
	p.host.Crash()
	p.work.Crash()
	kill()
	work.Wait()
	_ = node.Close()
}

// live returns after d, when the program's session is over, or some time after the machine begins to shut
// down.
func (m *machine) live(ctx context.Context, node *client.Node, d, ending time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.shutdown:
			timing.Sleep(ctx, ending)
			return
		case e, open := <-node.Events():
			if open && e.Kind != client.EventExpired {
				m.sim.hit("program told " + e.Kind.String())
				continue
			}
			m.sim.sessionEnded(m.name, e.Err)
			return
		}
	}
}
