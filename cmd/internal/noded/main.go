package noded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	kerneldlm "lock_gulmd/client/kernel"
	"lock_gulmd/cmd/internal/bridge"
	"lock_gulmd/cmd/internal/knownservers"
	"lock_gulmd/cmd/internal/secrets"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/cmd/internal/systemd"
	"lock_gulmd/cmd/internal/version"
	"lock_gulmd/proto/dial"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/smallfile"
)

// Exit statuses.
const (
	ExitOK     = 0
	ExitFailed = 1
	ExitConfig = 2
)

const usage = `gulm_noded is the node daemon. It logs this host in to the lock servers, and local
applications acquire locks through its Unix socket. Each setting is an option, an environment
variable (GULM_ and the name in upper case) or a key in %s.

Exit status:
  0  stopped on request
  1  failed to start, or failed later
  2  usage or configuration error

Usage: gulm_noded [OPTIONS]

Flags:
%s`

// flushLimit bounds the wait for the reader of the log at the exit. It is short, since no heartbeat is sent until the next process runs.
const flushLimit = 250 * time.Millisecond

// Main runs a node daemon until it is stopped, and returns the exit status.
func Main(args []string, stdout, stderr io.Writer) int {
	return MainWith(func(*slog.Logger) {}, args, stdout, stderr)
}

// MainWith is Main for the binary gulm_noded. It calls protect before the daemon starts anything; see reclaim.Protect.
func MainWith(protect func(*slog.Logger), args []string, stdout, stderr io.Writer) int {
	if len(args) == 2 && args[0] == systemd.WatchFlag {
		if systemd.System().WatchRestart(unit, args[1]) != nil {
			return ExitFailed
		}
		return ExitOK
	}
	return start(protect, "", args, stdout, stderr)
}

func start(protect func(*slog.Logger), simulatedBoot string, args []string, stdout, stderr io.Writer) int {
	if len(args) == 1 && args[0] == secrets.PackageHook {
		secrets.Locate("/", "").Restrict(stderr, "gulm_noded")
		return ExitOK
	}
	queue := logqueue.New("log", stderr)
	defer queue.Flush(flushLimit)
	if len(args) == 1 && args[0] == bridge.Hook {
		if err := bridge.StartForUnit(); err != nil {
			fmt.Fprintf(queue, "gulm_noded: cannot start the bridge for a restart: %v\n", err)
			return ExitFailed
		}
		return ExitOK
	}
	flags := pflag.NewFlagSet("gulm_noded", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	addFlags(flags)
	showVersion := flags.Bool("version", false, "print the version")
	check := flags.Bool("check", false, "check the settings, print their effective values and exit")
	lenient := flags.Bool("lenient", false, settings.LenientUsage)
	logins := flags.Bool(loginsFlag, false, "")
	_ = flags.MarkHidden(loginsFlag)
	switch err := flags.Parse(args); {
	case errors.Is(err, pflag.ErrHelp):
		fmt.Fprintf(stdout, usage, filepath.Join(defaultConfig, SettingsFile), flags.FlagUsages())
		return ExitOK
	case err != nil:
		fmt.Fprintf(queue, "gulm_noded: %v; see gulm_noded --help\n", err)
		return ExitConfig
	case flags.NArg() > 0:
		fmt.Fprintf(queue, "gulm_noded: unexpected argument %q; see gulm_noded --help\n", flags.Arg(0))
		return ExitConfig
	case *showVersion:
		fmt.Fprintln(stdout, "gulm_noded", version.String())
		return ExitOK
	case *logins:
		return permitLogins(stderr)
	case os.Getenv(systemd.ResultEnv) != "" && !*check && !afterStop():
		return ExitOK
	}

	s, l := readSettings(flags)
	if *check {
		return s.check(l, settings.Failing(true, *lenient), stdout, stderr)
	}
	if l.Has(settings.Fatal) {
		l.Write(queue, "gulm_noded", settings.Fatal)
		return ExitConfig
	}
	log := slog.New(settings.StartLog(queue, s.LogLevel, s.LogFormat))
	s.simulatedBoot = simulatedBoot
	protect(log) // first: its exec would discard queued lines
	if bridge.For() != 0 && !awaitGap(s, log) {
		return ExitOK
	}
	l.Log(log)
	if err := run(s, log); err != nil {
		log.Error("node daemon ends", "err", err)
		return ExitFailed
	}
	return ExitOK
}

// run runs the daemon until a signal stops it, or its session is over.
func run(s *Settings, log *slog.Logger) error {
	if os.Getenv(systemd.ResultEnv) != "" {
		return superviseStandIns(s, log)
	}
	received, signals := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(received, syscall.SIGTERM, syscall.SIGINT)
	defer close(received)
	defer signal.Stop(received)
	if bridge.For() == 0 {
		bridge.Relieve(s.RunDir, reliefLimit)
	}
	unlock, err := lockFolder(s.RunDir)
	if err != nil {
		return err
	}
	defer unlock()
	go bridgeSignals(received, signals, s.RunDir, log) // not awaited: the start of a bridge may need a daemon

	d, err := newDaemon(s, linux{s.RunDir, log}, log)
	if err != nil {
		return err
	}
	defer d.programs.close()
	defer d.closeDLM()
	if err := d.login(signals); err != nil {
		return err
	}
	if d.forwarder.node == nil { // stopped while no lock server answers
		d.stop = d.kernel.stopKind()
		d.refuseStop()
		return nil
	}
	return d.serve(signals)
}

// lockFolder makes sure that no other daemon uses the run folder. The returned function ends that.
func lockFolder(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "pid")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		pid, _ := smallfile.Read(path, smallfile.Line)
		_ = f.Close()
		return nil, gulmerr.New(gulmerr.ErrInUse, "another node daemon runs on this machine: process %s (%s)", strings.TrimSpace(string(pid)), path)
	}
	// The number is for messages only. A full directory must not keep this process from taking the session over.
	if n, err := fmt.Fprintln(f, os.Getpid()); err == nil {
		_ = f.Truncate(int64(n))
	}
	return func() { _ = f.Close() }, nil
}

// nodeDaemon is one run of the node daemon.
type nodeDaemon struct {
	settings  *Settings
	kernel    kernel
	log       *slog.Logger
	forwarder *forwarder
	programs  *programs
	// dlm controls the DLM of the kernel, nil if that is switched off.
	dlm dlmControl
	// leftHolding: there is no dlm, but the kernel may have lockspaces from an earlier process.
	leftHolding bool
	stop        stopKind
}

// newDaemon returns a daemon that is not logged in.
func newDaemon(s *Settings, k kernel, log *slog.Logger) (*nodeDaemon, error) {
	d := &nodeDaemon{settings: s, kernel: k, log: log, forwarder: newForwarder(s.SessionsPerUser, log)}
	var err error
	if d.dlm, err = openDLM(s, log); err != nil {
		return nil, err
	}
	d.leftHolding = d.dlm == nil && kerneldlm.LeftHolding(s.RunDir)
	if d.programs, err = newPrograms(s.RunDir, d.forwarder, k, log); err != nil {
		d.closeDLM()
		return nil, err
	}
	if s.simulatedBoot != "" {
		d.programs.noCgroup = jobtree.CgroupsOff
	}
	d.forwarder.programs, d.forwarder.feedsIdle = d.programs, s.WatchdogFeedIdle && s.Watchdog != ""
	return d, nil
}

// config returns how the node logs in, without its certificate. Its probes test only what locks need: any user can
// use up processes or temporary space. The last one stops the heartbeats when a program has ended whose end means
// the failure of the node.
func (d *nodeDaemon) config() client.Config {
	s := d.settings
	cfg := client.Config{
		Cluster: s.Cluster, Node: s.Name, Servers: s.Servers, Process: "gulm_noded", Unimportant: true, RunDir: s.RunDir, Log: d.log,
		Programs: d.programs.sessions, ProgramNames: d.programs.names, OnKernelLocks: d.listKernelLocks, OnShed: d.shedKernelLocks,
		OnExpired: d.programs.killAllJobs,
		Probes: []client.Probe{client.RoundTripProbe(), {
			Name: "work that needs a fence", Every: time.Second, Bound: time.Millisecond,
			Run: func(context.Context, *client.Node) error { return d.failure() },
		}},
		Watchdog: s.watchdog(),
	}
	if d.forwarder.feedsIdle {
		cfg.Holds = d.holds
	}
	if s.simulatedBoot != "" {
		cfg.BootID, cfg.Machine, cfg.Container = s.simulatedBoot, s.Name, new(bool)
	}
	return cfg
}

// login logs the node in, or takes the session of the process before over. It leaves no node if a signal
// comes first.
func (d *nodeDaemon) login(signals chan os.Signal) error {
	s, cfg := d.settings, d.config()
	if !s.Development {
		var err error
		if cfg.TLS, err = client.TLSFiles(s.TLSCert, s.TLSKey, s.TLSCA); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	// The default directory belongs to the machine's real daemon.
	if trial := s.Development || s.simulatedBoot != ""; s.StateDir != "" && (!trial || s.StateDir != knownservers.DefaultDir) {
		ctx = dial.WithMemory(ctx, knownservers.Open(d.programs.ctx, s.StateDir, s.Cluster, s.Servers, d.log))
	}
	var waiting sync.WaitGroup
	stopped := false
	over := make(chan struct{})
	waiting.Go(func() {
		select {
		case <-signals:
			stopped = true
			cancel()
		case <-over:
		}
	})
	node, err := client.Dial(ctx, cfg)
	close(over)
	waiting.Wait()
	if stopped && err != nil {
		return nil
	}
	if stopped { // too late for the login
		offer(signals, syscall.SIGTERM)
	}
	d.forwarder.node = node
	return err
}

// lastReplies is how long programs that have just logged out have to get the answer when the machine
// shuts down.
const lastReplies = 100 * time.Millisecond

// serve serves the sockets until the daemon is to end.
func (d *nodeDaemon) serve(signals <-chan os.Signal) error {
	node := d.forwarder.node
	d.programs.serversHold = node.ClusterLease() > 0
	d.programs.restore()
	var running sync.WaitGroup
	running.Go(d.forwarder.followMaster)
	running.Go(func() { d.forwarder.showStopped(d.programs.ctx) })

	sockets := d.settings.sockets()
	var servers []*grpc.Server
	failed := make(chan error, len(sockets))
	for _, s := range sockets {
		l, creds, err := d.kernel.listen(s)
		if err != nil {
			failed <- err
			break
		}
		server := s.server(d.forwarder, creds)
		servers = append(servers, server)
		running.Go(func() {
			if err := server.Serve(l); err != nil {
				failed <- err
			}
		})
	}
	running.Go(func() {
		d.startDLM()
		notify("READY=1\nSTATUS=" + fmt.Sprintf("node %s is logged in", node.Name()))
	})

	err := d.wait(signals, failed)
	if d.stop == stopForShutdown {
		time.Sleep(lastReplies)
	}
	for _, server := range servers {
		server.Stop()
	}
	// These two need systemd and cgroups, which may wait for a file system.
	d.refuseStop()
	d.programs.close()
	d.leaveDLM()
	d.refuseStop() // a mount may have begun
	if err != nil {
		d.stop = stopForRestart // systemd starts it again
	}
	err = errors.Join(err, d.end())
	running.Wait()
	d.forwarder.calls.Close()
	d.forwarder.relay.calls.Close()
	return err
}
