// Package lockserver is the program lock_gulmd: it reads the configuration, starts a
// server and stops it on request. It is a package so that other programs can include
// it, such as the demo.
package lockserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/cmd/internal/systemd"
	"lock_gulmd/cmd/internal/version"
	"lock_gulmd/fence"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server"
)

// Exit statuses of Main.
const (
	ExitOK     = 0 // stopped on request, or printed the requested text
	ExitFailed = 1 // the server could not start, or failed
	ExitConfig = 2 // wrong usage or an unusable configuration
	ExitLeft   = 3 // an operator has shut the server down with gulm_tool, or removed it from the cluster
)

// Timeouts for stopping: to learn from systemd, which is busy then, whether the machine shuts down, to log out once no
// node needs the server, and to close it.
const (
	askLimit   = 60 * time.Second
	leaveLimit = 15 * time.Second
	closeLimit = 10 * time.Second
)

// stopHook is the argument of the unit's ExecStopPost=.
const stopHook = "--post-stop"

// flushLimit bounds the wait for the reader of a log at the exit.
const flushLimit = time.Second

// Main runs lock_gulmd with the arguments after the program's name, and returns one of
// the Exit constants. Logs go to stderr. It handles SIGTERM, SIGINT and SIGHUP.
//
// The program must have called fence.Supervise before, since fence agents run under
// another process of it. It should exit when Main returns: after a second signal, or if
// a disk does not answer, parts of the server may still run.
func Main(args []string, stdout, stderr io.Writer) int {
	return MainWith(func(*slog.Logger) {}, args, stdout, stderr)
}

// MainWith is Main for the binary lock_gulmd. It calls protect before the server starts anything; see service.ProtectFromReclaim.
func MainWith(protect func(*slog.Logger), args []string, stdout, stderr io.Writer) int {
	return start(protect, false, args, stdout, stderr)
}

// MainSimulated is Main for a server of a development cluster, which has nothing to do with this host's node daemon.
func MainSimulated(args []string, stdout, stderr io.Writer) int {
	return start(func(*slog.Logger) {}, true, args, stdout, stderr)
}

// hookStatus returns the exit status for err, which is not printed: the restart would wait for the log's reader.
func hookStatus(err error) int {
	if err != nil {
		return ExitFailed
	}
	return ExitOK
}

func start(protect func(*slog.Logger), simulated bool, args []string, stdout, stderr io.Writer) int {
	if slices.Equal(args, []string{serverconf.PackageHook}) {
		locateSecrets("").Restrict(stderr, "lock_gulmd")
		return ExitOK
	}
	if len(args) == 2 && args[0] == service.WatchFlag {
		return hookStatus(service.SystemManager().WatchRestart(unitName, args[1]))
	}
	if slices.Equal(args, []string{stopHook}) {
		return hookStatus(service.SystemManager().ExpediteRestart(unitName))
	}
	if slices.Equal(args, []string{service.BridgeHook}) {
		if !service.HasLockspaces() {
			return ExitOK
		}
		return hookStatus(service.StartBridgeForUnit())
	}
	if slices.Equal(args, []string{service.KeepBridgeHook}) {
		return hookStatus(service.KeepBridge(bridgeDir(), unitName))
	}

	queue := logqueue.New("log", stderr)
	defer queue.Flush(flushLimit)
	cmd, err := parse(args)
	rejectFlags := func() int {
		fmt.Fprintf(queue, "lock_gulmd: %v\nlock_gulmd --help shows the options\n", err)
		return ExitConfig
	}
	switch {
	case err != nil && (cmd.check || cmd.help || cmd.version):
		return rejectFlags()
	case cmd.help:
		fmt.Fprint(stdout, usage)
		return ExitOK
	case cmd.version:
		fmt.Fprintf(stdout, "lock_gulmd %s\n", version.String())
		return ExitOK
	case cmd.check:
		c, problems := configure(cmd)
		if c != nil {
			problems = append(problems, c.newDefects()...)
		}
		fails := settings.Failing(true, cmd.lenient)
		if problems.Write(stderr, "lock_gulmd", fails); problems.Has(fails) {
			return ExitConfig
		}
		return c.check(problems, stdout, stderr)
	}

	c := cmd.choose()
	if c.loader.Has(settings.Fatal) && err != nil && c.inherited == nil {
		return rejectFlags()
	}
	if c.loader.Has(settings.Fatal) {
		c.loader.Write(queue, "lock_gulmd", settings.Fatal)
		if c.inherited != nil && c.inherited.unread != nil {
			return ExitFailed // systemd then tries again, and the next read may succeed
		}
		return ExitConfig
	}

	handler, queues := settings.StartLog(queue, c.settings.LogLevel, c.settings.LogFormat), []*logqueue.Queue{queue}
	if c.settings.AuditLog != "" {
		audit := newAuditHandler(handler, c.settings.AuditLog)
		defer audit.queue.Flush(flushLimit)
		handler, queues = audit, append(queues, audit.queue)
	}
	log := slog.New(handler)
	protect(log)
	service.SetTimerSlack(timerSlack) // it waits for all threads, and takeTurn may leave one that waits for this server
	if !takeTurn(log) {
		return ExitOK
	}
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer signal.Stop(signals)
	d := &daemon{configuration: c, cmd: cmd, signals: signals, log: log, queues: queues, runner: c.settings.runner(log), simulated: simulated}
	if status, ready := d.awaitConfiguration(func() (*configuration, []string) {
		c, problems := configure(cmd)
		return c, problems.Texts(settings.Fatal)
	}); !ready {
		return status
	}
	d.loader.Log(log)
	status, unopened := d.run()
	if unopened == nil {
		return status
	}
	if good := d.retreat(unopened); good != nil {
		d.configuration, d.runner = good, good.settings.runner(log)
		status, _ = d.run()
	}
	return status
}

// daemon is one run of a server.
type daemon struct {
	*configuration
	// reloads asks for a check of the files. It is nil until keep has been called.
	reloads chan struct{}
	cmd     *commandLine
	signals <-chan os.Signal
	log     *slog.Logger
	queues  []*logqueue.Queue // of log
	runner  *fence.Runner
	server  instance
	// waitsFor is what the start waits for, and waitLogged when that was logged.
	waitsFor   string
	waitLogged time.Time
	// simulated: see MainSimulated.
	simulated bool
	// shownFaults are those that status shows; see keep.
	shownFaults atomic.Pointer[[]string]
}

// instance is a server.Server.
type instance interface {
	Ready() <-chan struct{}
	Done() <-chan struct{}
	Err() error
	Stop(ctx context.Context, shutdown bool)
	Close(ctx context.Context) error
}

// run starts the server, serves until it is stopped, and returns the exit status. unopened is the error of a server that
// has not started, if other settings might help.
func (d *daemon) run() (status int, unopened error) {
	raisePriority()
	paceCollector()
	s := &d.settings
	for _, w := range d.cluster.Warnings() {
		d.log.Warn("configuration", "warning", w.String())
	}
	for _, fault := range d.faults {
		d.log.Error("configuration is faulty, starting with the last good settings", "server", d.self.Name, "err", fault)
	}
	if s.Development {
		d.log.Warn("development mode: no certificates, clients are not authenticated", "server", d.self.Name)
	}
	d.log.Info("starting", "version", version.String(), "server", d.self.Name, "cluster", d.cluster.Name, "rank", d.self.Rank,
		"servers", len(d.cluster.Lock.Servers), "core", s.CoreListen, "raft", s.RaftListen, "dir", s.DataDir, "config", d.dir)
	if names := d.runner.EnvNames(); len(names) > 0 {
		d.log.Info("proxy variables are passed to fence agents", "server", d.self.Name, "keys", names)
	}

	// The agents are asked beside that, since some take seconds to answer.
	ctx, stopCheck := context.WithCancel(context.Background())
	var check sync.WaitGroup
	check.Go(func() {
		for _, w := range d.cluster.CheckAgents(ctx, d.runner) {
			d.log.Warn("configuration", "warning", w.String())
		}
	})
	if _, dialing := d.raftTLS(); dialing != nil {
		self, servers := d.self, d.cluster.Servers()
		check.Go(func() { reportDisplacement(ctx, self, servers, dialing) })
	}
	defer check.Wait()
	defer stopCheck()

	// Checking a long log takes time, and cannot be interrupted: after a signal the
	// goroutine runs until the process ends.
	opened := make(chan error, 1)
	go func() { opened <- d.open() }()
	for {
		select {
		case err := <-opened:
			if err != nil {
				d.log.Error("cannot start", "server", d.self.Name, "err", err)
				if errors.Is(err, server.ErrRemoved) {
					return ExitConfig, nil // another attempt is of no use
				}
				return ExitFailed, err
			}
			stopKeeping := d.keep()
			status, again := d.serve()
			stopKeeping(status == ExitLeft)
			if !again {
				return status, nil
			}
			go func() { opened <- d.open() }()
		case sig := <-d.signals:
			if sig == syscall.SIGHUP {
				continue
			}
			d.log.Info("stopped while starting", "server", d.self.Name, "signal", sig.String())
			return ExitOK, nil
		}
	}
}

// open starts the server. After an error no part of it is left running.
func (d *daemon) open() error {
	opt := d.options()
	for began := time.Now(); ; time.Sleep(latePause) {
		err := d.listen(opt)
		if !waitsAfter(err, time.Since(began)) {
			return err
		}
		d.reportWait(err)
	}
}

// options returns those of the server, without its listeners.
func (d *daemon) options() server.Options {
	s := &d.settings
	opt := server.Options{
		Cluster:    cmp.Or(d.files, d.cluster),
		Files:      (&fileReader{dir: d.dir, dataDir: s.DataDir}).read,
		Name:       d.self.Name,
		Dir:        s.DataDir,
		RunDir:     s.runDir(os.Getenv("XDG_RUNTIME_DIR")),
		Insecure:   s.Development,
		Reflection: s.Development,
		Fencer:     d.runner,
		CheckAgents: func(ctx context.Context, c *ccs.Config) []ccs.Fault {
			return c.CheckAgents(ctx, d.runner)
		},
		Log:       d.log,
		LogQueues: d.queues,
		Faults:    d.settingsFaults,

		AlertProgram: s.AlertProgram,
		Version:      version.String(),
		Tune:         s.tuneRaft,
	}
	if s.HTTPListen != httpOff {
		opt.HTTPListen, opt.MayView = s.HTTPListen, d.mayView()
	}
	if !s.Development {
		opt.MembershipDir = s.MembershipDir
		if !d.simulated { // its nodes end with it, so its first start need not wait for them
			opt.Marked = func() bool { return isMarked(d.dir) || s.wasMemberElsewhere(opt.Cluster.Name, opt.Name) }
		}
		opt.Node = func() bool { return !d.simulated && nodelogin.HasLogin(filepath.Dir(client.DefaultSocket)) }
		opt.Seen = d.logPosition(opt.Cluster.Name)
	}
	if d.certs != nil {
		d.certs.SetLog(d.log)
		opt.Credentials = d.certs.Current
		d.log.Info("certificate read", "server", d.self.Name, "expires", d.certs.Current().Pair.Leaf.NotAfter)
	}
	return opt
}

// logPosition returns server.Options.Seen, nil for a simulated machine.
func (d *daemon) logPosition(cluster string) func() (term, index uint64) {
	bootID, err := host.BootID() // without it the server does not start
	if d.simulated || err != nil {
		return nil
	}
	return func() (term, index uint64) {
		return nodelogin.LogPosition(filepath.Dir(client.DefaultSocket), cluster, d.self.Name, bootID)
	}
}

// listen opens the ports and starts the server. After an error none of it is left.
func (d *daemon) listen(opt server.Options) error {
	s := &d.settings
	core, err := d.openPort("core_listen", &s.CoreListen, func(s ccs.Server) string { return s.CoreAddr })
	if err != nil {
		return err
	}
	raft, err := d.openPort("raft_listen", &s.RaftListen, func(s ccs.Server) string { return s.RaftAddr })
	if err != nil {
		_ = core.Close()
		return err
	}
	listening, dialing := d.raftTLS()
	opt.Core, opt.Raft = core, server.RaftOverTCP(raft, listening, dialing)
	opt.Configured = func(c *ccs.Config) { d.followAddresses(c, core, raft) }

	opened, err := server.Open(opt)
	if err != nil {
		// Open may have closed one of them already.
		_ = opt.Core.Close()
		_ = opt.Raft.Close()
		return err
	}
	d.server = opened
	return nil
}

// runDir returns the folder for what a loss of power must delete. A user who may not use
// the default one gets a place in their own runtime folder, if there is one.
func (s *Settings) runDir(user string) string {
	if s.RunDir == defaultRunDir && user != "" && settings.CheckCreatable(s.RunDir) != nil {
		return filepath.Join(user, filepath.Base(defaultRunDir))
	}
	return s.RunDir
}

// tuneRaft applies the settings of raft.
func (s *Settings) tuneRaft(cfg *server.RaftConfig) {
	cfg.LogStore = s.LogStore
	cfg.HeartbeatTimeout = s.HeartbeatTimeout
	cfg.ElectionTimeout = s.ElectionTimeout
	cfg.LeaderLease = s.RaftLease // raft's word
}

// explainListen adds the remedy to an error of listening; key is the setting of the
// address.
func explainListen(key string, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w: is lock_gulmd running already? Otherwise choose another port in nodes.ccs or %s", err, key)
	case addressMissing(err):
		return fmt.Errorf("%w: this machine does not have the address yet; if it never will, run gulm_tool server move NAME ADDRESS in the "+
			"operator's directory (before the bootstrap, correct nodes.ccs there and run gulm_tool cert bundle), "+
			"join the machines again and restart this server, or set %s; "+
			"behind 1:1 NAT, follow \"Lock servers behind NAT\" in networking.md", err, key)
	}
	return err
}

// serve waits until a signal, an operator or a fault ends the server, and returns the
// exit status, or again if the server must be started again. Services that need locks are started after this one, so systemd is told that it is
// ready when it takes part, and not while the other servers are down or refuse it.
func (d *daemon) serve() (status int, again bool) {
	d.notify("STATUS=waiting for a majority of the lock servers")
	ready := d.server.Ready()
	for {
		select {
		case <-ready:
			d.notify("READY=1\nSTATUS=taking part")
			ready = nil
		case <-d.server.Done():
			if errors.Is(d.server.Err(), server.ErrRecovered) && d.closeServer() == nil {
				return ExitOK, true
			}
			if status := d.stop(); status != ExitOK {
				return status, false
			}
			return ExitLeft, false
		case sig := <-d.signals:
			if sig == syscall.SIGHUP {
				d.reload()
				continue
			}
			d.log.Info("stopping", "server", d.self.Name, "signal", sig.String())
			return d.stop(), false
		}
	}
}

// reload reads the certificates again and has the other files checked, on SIGHUP.
func (d *daemon) reload() {
	timing.WakeUp(d.reloads)
	if d.certs == nil {
		d.log.Info("nothing to reload: development mode has no certificates", "server", d.self.Name)
		return
	}
	if err := d.certs.Reload(); err != nil {
		d.log.Error("certificates not reloaded, the old ones stay in use", "audit", true, "server", d.self.Name, "err", err)
		return
	}
	d.log.Info("certificates reloaded; all other settings need a restart", "audit", true, "server", d.self.Name, "expires", d.certs.Current().Pair.Leaf.NotAfter)
}

// stop logs the server out if it still serves, closes it, and returns the exit
// status. A second signal ends the wait.
func (d *daemon) stop() int {
	d.notify("STOPPING=1")

	// After a second signal the goroutine runs until the process ends.
	closed := make(chan error, 1)
	go func() { closed <- d.close() }()
	for {
		select {
		case err := <-closed:
			return d.exitStatus(err)
		case sig := <-d.signals:
			if sig == syscall.SIGHUP {
				continue
			}
			d.log.Error("stopping at once, without logging out", "server", d.self.Name, "signal", sig.String())
			return ExitFailed
		}
	}
}

// close logs the server out, unless it has ended by itself, and closes it. It returns
// the fault that ended the server, and that of closing it.
func (d *daemon) close() error {
	select {
	case <-d.server.Done():
	default:
		shutdown, err := service.ShutsDown(askLimit)
		if err != nil {
			d.log.Warn("unknown whether the machine shuts down, nodes are not waited for", "server", d.self.Name, "err", err)
		}
		limit := leaveLimit
		if shutdown {
			limit += server.LogoutWait
		}
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		d.server.Stop(ctx, shutdown)
	}

	err := d.closeServer()
	return errors.Join(d.server.Err(), err)
}

func (d *daemon) closeServer() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeLimit)
	defer cancel()
	return d.server.Close(ctx)
}

// exitStatus logs the end of the server and returns the exit status.
func (d *daemon) exitStatus(err error) int {
	if err != nil {
		d.log.Error("stopped", "server", d.self.Name, "err", err)
		return ExitFailed
	}
	d.log.Info("stopped", "server", d.self.Name)
	return ExitOK
}

// notify sends a state to systemd.
func (d *daemon) notify(state string) {
	if err := systemd.Notify(state); err != nil {
		d.log.Warn("cannot notify systemd", "state", state, "err", err)
	}
}
