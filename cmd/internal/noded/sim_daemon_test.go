package noded

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

// daemonRun is one process of the node daemon.
type daemonRun struct {
	// nodeDaemon is nil until it has logged in. The machine's mu guards that.
	*nodeDaemon
	// given is what its settings file says, but with the pipe that is behind the name of the watchdog.
	given *Settings
	// restarting: the service manager has stopped it in order to start another.
	restarting atomic.Bool
	signals    chan os.Signal
	kill       context.CancelFunc
	over       chan struct{}
}

// processKernel implements kernel.
type processKernel struct {
	daemonKernel
	process *daemonRun
}

// connect returns at once if its process is killed, since the next one must not wait for the end of an abandoned login.
func (k processKernel) connect(ctx context.Context, own client.Config) (*client.Node, error) {
	var node *client.Node
	var err error
	done := make(chan struct{})
	k.killed.Go(func() {
		defer close(done)
		node, err = k.logIn(ctx, own)
	})
	select {
	case <-done:
		return node, err
	case <-k.alive.Done():
	}
	k.killed.Go(func() {
		if <-done; err == nil {
			_ = node.Close()
		}
	})
	return nil, k.alive.Err()
}

func (k processKernel) logIn(ctx context.Context, own client.Config) (*client.Node, error) {
	node, err := k.boot.Dial(ctx, func(cfg *client.Config) {
		own.BootID, own.Machine, own.Container = cfg.BootID, cfg.Machine, cfg.Container
		*cfg = own
		k.bootID.Store(&own.BootID)
		if k.sim.fault == alwaysIdle {
			client.Internal().Daemon(cfg).Holds = func() bool { return false }
		}
		cfg.Probes = own.Probes[len(own.Probes)-1:] // the others look at the real machine
		cfg.SinceBoot, cfg.Dialer = k.sinceBoot(0), k.dialer()
		cfg.PauseMin, cfg.PauseMax = k.sim.retryPause, k.sim.retryPause
		cfg.Socket, client.Internal().Daemon(cfg).Watchdog.Path = k.socket(), k.process.given.Watchdog
	})
	if err == nil {
		k.incarnation.Store(node.Incarnation())
		k.firstLoginAt.CompareAndSwap(0, time.Now().UnixNano())
	}
	if isClosed(k.shutdown) { // a stand-in gets its signal when it has logged in
		offer(k.process.signals, syscall.SIGTERM)
	}
	return node, err
}

func (k processKernel) listen(d *nodeDaemon, s *socket) (net.Listener, credentials.TransportCredentials, error) {
	k.mu.Lock()
	k.process.nodeDaemon = d // a process has another one after a refused stop
	k.mu.Unlock()
	if k.alive.Err() != nil {
		return nil, nil, k.alive.Err()
	}
	if k.noSocket.Load() || k.callFails() {
		return nil, nil, syscall.EACCES
	}
	l, err := k.host.Listen(s.name)
	return l, simCredentials{insecure.NewCredentials(), k.machine, s}, err
}

func (processKernel) stoppingUnits() func(int) bool { return func(int) bool { return false } }

func (processKernel) restarts() bool { return true }

// stopKind lets the goroutines of a process that was killed end as for a restart, which leaves everything as it is.
func (k processKernel) stopKind() stopKind {
	switch {
	case k.alive.Err() != nil || k.process.restarting.Load():
		return stopForRestart
	case isClosed(k.shutdown):
		return stopForShutdown
	}
	return stopUnmanaged
}

// run is the work of one boot: a node daemon, which is started again whenever it ends, until the machine shuts down.
func (m *machine) run(ctx context.Context) {
	var daemon sync.WaitGroup
	defer m.dog.start()()
	restarts := m.sim.seed.Rand(fmt.Sprintf("%s/%d", m.name, m.number))
	powered, off := context.WithCancel(ctx)
	daemon.Go(func() {
		for powered.Err() == nil {
			if m.keptDown.Load() == 0 && m.runDaemon(powered) && isClosed(m.shutdown) {
				return
			}
			timing.Sleep(powered, time.Duration(100+restarts.IntN(m.sim.downtime))*time.Millisecond)
		}
	})
	select {
	case <-ctx.Done():
	case <-m.shutdown:
		m.stopDaemon()
	}
	defer m.killed.Wait()
	defer time.AfterFunc(shutdownTimeout+time.Minute, off).Stop()
	daemon.Wait()
	off()
}

// runDaemon runs a node daemon from its settings file, until it ends or is killed. It returns true if it was stopped for good.
func (m *machine) runDaemon(ctx context.Context) (stopped bool) {
	m.host.Start()
	m.loggedOut.Store(false)
	alive, kill := context.WithCancel(ctx)
	defer kill()
	run := &daemonRun{given: m.dog.plug(m.newSettings()), signals: make(chan os.Signal, 1), kill: kill, over: make(chan struct{})}
	defer close(run.over)
	m.earlierStops.Store(m.stops.Load())
	m.setDaemon(run)
	defer m.setDaemon(nil)
	m.writeSettings()

	o := origin{kernel: processKernel{daemonKernel{machine: m, alive: alive}, run}, flags: pflag.NewFlagSet("gulm_noded", pflag.ContinueOnError)}
	addFlags(o.flags)
	o.badFlags = settings.ParseFlags(o.flags, []string{"--config", m.configDir(), "--run-dir", m.linkedRunDir()})
	c, log := o.choose(), m.sim.log.With("host", m.name)
	if c.inherited == nil && c.loader.Has(settings.Fatal) {
		log.Info("node daemon does not start", "err", c.loader.Texts(settings.Fatal))
		return false
	}
	if len(c.faults) > 0 {
		m.sim.hit("takeover with faulty settings")
	}
	unlock, err := c.claimRunDir()
	if err != nil {
		if !m.hadFileErrors.Load() {
			m.sim.t.Errorf("%v", err)
		}
		return false
	}
	defer unlock()

	began, ended := time.Now(), make(chan error, 1)
	m.killed.Go(func() { ended <- o.takeOver(c, run.signals, log) })
	select {
	case err := <-ended:
		log.Info("node daemon ended", "err", err)
		d := m.serving()
		if d != nil && d.loggedOut {
			m.incarnation.Store(0)
			m.loggedOut.Store(true)
		}
		isForShutdown := isClosed(m.shutdown) && !run.restarting.Load() && m.stops.Load() <= m.earlierStops.Load()+1 // not after an earlier signal
		canLogIn := !c.unusable && c.Name == m.name
		if d == nil && err == nil && canLogIn && isForShutdown && m.incarnation.Load() != 0 && time.Since(began) < logoutTimeout {
			m.sim.t.Errorf("the node daemon of %s has not tried to log out for the shutdown", m.name)
		}
		return err == nil && (d == nil || d.stop != stopForRestart)
	case <-alive.Done():
	}
	if ctx.Err() != nil {
		m.host.PowerOff()
	}
	offer(run.signals, syscall.SIGTERM)
	if d := m.serving(); d != nil {
		d.programs.Cancel() // a dead daemon kills no more
		d.programs.Close()  // not all of it: a logout outlasts its context
	} else {
		log.Info("node daemon ended before its login", "err", <-ended)
	}
	return false
}

func (m *machine) newSettings() *Settings {
	s := defaults()
	s.Development, s.Cluster, s.Name, s.RunDir = true, "sim", m.name, m.linkedRunDir()
	s.Servers = m.sim.addresses
	return s
}

func (m *machine) configDir() string { return m.runDir + ".etc" }

// writeSettings brings the file of the node daemon up to date, if one runs.
func (m *machine) writeSettings() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.daemon == nil {
		return
	}
	s, usual := *m.daemon.given, defaults().keys()
	if s.Watchdog != "" {
		s.Watchdog = m.dog.path(0)
	}
	file := bytes.NewBufferString(m.typo + "\n")
	for i, k := range s.keys() {
		if settings.Format(k.Value()) != settings.Format(usual[i].Value()) && !strings.HasPrefix(m.typo, k.Name+" ") {
			settings.Print(file, k, "")
		}
	}
	if err := errors.Join(os.MkdirAll(m.configDir(), 0o700), host.ReplaceFile(filepath.Join(m.configDir(), SettingsFile), file.Bytes())); err != nil {
		m.sim.t.Errorf("%v", err)
	}
}

// serving returns the node daemon, nil unless one has logged in.
func (m *machine) serving() *nodeDaemon {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.daemon == nil {
		return nil
	}
	return m.daemon.nodeDaemon
}

// stopDaemon sends SIGTERM to the node daemon, and reports whether there is one.
func (m *machine) stopDaemon() bool {
	m.stops.Add(1)
	if d := m.serving(); d != nil && m.sim.fault == daemonFirst {
		m.killed.Go(func() { d.logoutFirst(m.ctx) })
		return true
	}
	run := locked(&m.mu, func() *daemonRun { return m.daemon })
	if run != nil {
		offer(run.signals, syscall.SIGTERM)
	}
	return run != nil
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
func (d *nodeDaemon) logoutFirst(ctx context.Context) {
	for _, r := range d.programs.List() {
		_ = d.programs.EndSession(ctx, r)
	}
	_ = d.forwarder.node.Logout(ctx)
}
