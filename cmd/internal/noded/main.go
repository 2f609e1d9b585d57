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
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	kerneldlm "lock_gulmd/client/kernel"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/noded/storageprobe"
	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/cmd/internal/version"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/transport"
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

// MainWith is Main for the binary gulm_noded. It calls protect before the daemon starts anything; see service.ProtectFromReclaim.
func MainWith(protect func(*slog.Logger), args []string, stdout, stderr io.Writer) int {
	if len(args) == 2 && args[0] == service.WatchFlag {
		if service.SystemManager().WatchRestart(unit, args[1]) != nil {
			return ExitFailed
		}
		return ExitOK
	}
	return start(protect, "", args, stdout, stderr)
}

func start(protect func(*slog.Logger), simulatedBoot string, args []string, stdout, stderr io.Writer) int {
	if len(args) == 1 && args[0] == storageprobe.Hook {
		storageprobe.Serve()
		return ExitOK
	}
	if len(args) == 2 && args[0] == jobs.GuardFlag {
		protect(slog.New(slog.DiscardHandler)) // the daemon has logged what is missing
		if jobs.ServeGuard(args[1], newLinux()) != nil {
			return ExitFailed
		}
		return ExitOK
	}
	if len(args) == 1 && args[0] == serverconf.PackageHook {
		serverconf.Locate("/", "").Restrict(stderr, "gulm_noded")
		return ExitOK
	}
	queue := logqueue.New("log", stderr)
	defer queue.Flush(flushLimit)
	if len(args) == 1 && args[0] == service.BridgeHook {
		if err := service.StartBridgeForUnit(); err != nil {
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
	mounts := flags.Bool(mountFlag, false, "")
	_ = flags.MarkHidden(mountFlag)
	takeover := flags.Bool(takeoverFlag, false, "")
	_ = flags.MarkHidden(takeoverFlag)
	o := origin{kernel: newLinux(), flags: flags, badFlags: settings.ParseFlags(flags, args), simulatedBoot: simulatedBoot}
	if o.badFlags == nil && flags.NArg() > 0 {
		o.badFlags = fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	rejectFlags := func() int {
		fmt.Fprintf(queue, "gulm_noded: %v; see gulm_noded --help\n", o.badFlags)
		return ExitConfig
	}
	switch {
	case errors.Is(o.badFlags, pflag.ErrHelp):
		fmt.Fprintf(stdout, usage, filepath.Join(defaultConfig, SettingsFile), flags.FlagUsages())
		return ExitOK
	case o.badFlags != nil && (*check || *showVersion || *logins || *mounts || *takeover):
		return rejectFlags()
	case *showVersion:
		fmt.Fprintln(stdout, "gulm_noded", version.String())
		return ExitOK
	case *logins:
		return permitLogins(stderr)
	case *mounts:
		mountRunDirs(o.place(), stderr)
		return ExitOK
	case *takeover:
		return o.checkTakeover(stderr)
	case *check:
		s, l := readSettings(flags)
		checkRunDir := checkPlannedRestart
		if *lenient { // it decides about a start
			checkRunDir = checkRelease
		}
		if err := o.checkRunDirs(s, checkRunDir); err != nil {
			l.Add(settings.Fatal, "%v", err)
		}
		return s.check(l, settings.Failing(true, *lenient), stdout, stderr)
	case os.Getenv(service.ResultEnv) != "":
		o.guardAfterStop(slog.New(settings.LogHandler(queue, "error", "text")))
		if !afterStop() {
			return ExitOK
		}
	}

	c := o.choose()
	switch {
	case c.inherited != nil:
	case o.badFlags != nil:
		return rejectFlags()
	case c.loader.Has(settings.Fatal):
		c.loader.Write(queue, "gulm_noded", settings.Fatal)
		return ExitConfig
	}
	log := slog.New(settings.StartLog(queue, c.LogLevel, c.LogFormat))
	protect(log) // first: its exec would discard queued lines
	if service.BridgeFor() != 0 && !awaitGap(c.Settings, log) {
		return ExitOK
	}
	c.loader.Log(log)
	if len(c.faults) > 0 && !c.unusable {
		log.Error("configuration is faulty, taking over with the last good settings", "err", c.faults[0])
	}
	err := o.run(c, log)
	if err == nil {
		return ExitOK
	}
	log.Error("node daemon exits", "err", err)
	if errors.Is(err, errUnusable) {
		return ExitConfig
	}
	return ExitFailed
}

// run runs the daemon until a signal stops it, or its session is over.
func (o origin) run(c choice, log *slog.Logger) error {
	if err := checkRelease(c.RunDir); err != nil { // first: a bridge of that release must keep running
		return err
	}
	if os.Getenv(service.ResultEnv) != "" {
		return superviseStandIns(c.Settings, log)
	}
	received, signals := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(received, syscall.SIGTERM, syscall.SIGINT)
	defer close(received)
	defer signal.Stop(received)
	if service.BridgeFor() == 0 {
		service.RelieveBridge(c.RunDir, reliefLimit)
	}
	unlock, err := c.claimRunDir()
	if err != nil {
		return err
	}
	defer unlock()
	go bridgeSignals(received, signals, c.RunDir, log) // not awaited: the start of a bridge may need a daemon
	return o.takeOver(c, signals, log)
}

// claimRunDir is lockFolder for a daemon that starts.
func (c *choice) claimRunDir() (unlock func(), err error) {
	unlock, err = lockFolder(c.RunDir)
	if err == nil && c.inherited == nil { // a record is then of an earlier boot or login, and would pass for that of this one
		_ = service.RemoveRecord(recordDirOf(c.RunDir))
		_ = os.RemoveAll(filepath.Join(c.RunDir, obsoleteDir))
	}
	return unlock, err
}

// pidFile, in the run directory, is locked by the daemon.
const pidFile = "pid"

// lockFolder makes sure that no other daemon uses the run folder. The returned function ends that.
func lockFolder(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, pidFile)
	if info, err := os.Lstat(path); err == nil && info.IsDir() { // no daemon can have locked that
		_ = os.RemoveAll(path)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		pid, _ := host.ReadFile(path, host.MaxLine)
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
	programs  *programs.Programs
	// dlm controls the DLM of the kernel, nil if that is switched off.
	dlm dlmControl
	// dlmStarted: dlm has taken the kernel's lockspaces over.
	dlmStarted atomic.Bool
	// leftHolding: there is no dlm, but the kernel may have lockspaces from an earlier process.
	leftHolding bool
	stop        stopKind
	// loggedOut: the node has left no session to take over.
	loggedOut bool
	faults    faultList
}

// newDaemon returns a daemon that is not logged in.
func newDaemon(s *Settings, k kernel, log *slog.Logger) (*nodeDaemon, error) {
	d := &nodeDaemon{settings: s, kernel: k, log: log, forwarder: newForwarder(s.SessionsPerUser, log)}
	var err error
	if d.programs, err = programs.Open(s.RunDir, d.forwarder, programsKernel{k}, s.cgroups(), log); err != nil { // first: it guards the leases
		return nil, err
	}
	d.programs.Quota = d.forwarder.quota
	if d.dlm, err = k.openDLM(s, d.showKernelWaits, log); err != nil {
		// Lockspaces without a daemon would block the other members until this machine is fenced.
		if !s.inherits || service.HasLockspaces() {
			d.programs.Close()
			return nil, err
		}
		log.Error("cluster file systems cannot be mounted until the next restart", "err", err)
		d.showFaults("kernel_dlm", "kernel_dlm: "+err.Error())
	}
	d.leftHolding = d.dlm == nil && kerneldlm.LeftHolding(s.RunDir)
	d.forwarder.programs, d.forwarder.feedsIdle = d.programs, s.WatchdogFeedIdle && s.Watchdog != ""
	return d, nil
}

// cgroups says what happens to a job that can get no cgroup.
func (s *Settings) cgroups() jobs.Cgroups {
	if s.Development || s.simulatedBoot != "" {
		return jobs.CgroupsOptional
	}
	return jobs.CgroupsRequired
}

// config returns how the node logs in, without its certificate. Its probes test only what locks need: any user can
// use up processes or temporary space. The last one stops the heartbeats when a program has ended whose end means
// the failure of the node.
func (d *nodeDaemon) config() client.Config {
	s := d.settings
	cfg := client.Config{
		Cluster: s.Cluster, Node: s.Name, Servers: s.Servers, Process: "gulm_noded", Unimportant: true, Log: d.log,
		Probes: []client.Probe{client.RoundTripProbe(), {
			Name: "work that needs a fence", Every: time.Second, Bound: time.Millisecond,
			Run: func(context.Context, *client.Node) error { return d.failure() },
		}},
	}
	own := client.Internal().Daemon(&cfg)
	*own = nodelogin.Config{
		RunDir: s.RunDir, Programs: d.programs.Sessions, OnKernelLocks: d.listKernelLocks, OnShed: d.shedKernelLocks,
		OnExpired: d.programs.KillAllJobs, OnEndJob: d.obey, Ending: d.programs.Ending, Drained: d.forwarder.drain.isOn.Load,
		Watchdog: s.watchdog(), ShutsDown: func() bool { return d.stop == stopForShutdown },
	}
	if d.forwarder.feedsIdle {
		own.Holds = d.holds
	}
	if s.simulatedBoot != "" {
		cfg.BootID, cfg.Machine, cfg.Container = s.simulatedBoot, s.Name, new(bool)
	}
	return cfg
}

// login logs the node in, or takes the session of the process before over. It leaves no node if a signal
// comes first. At a shutdown a takeover gets logoutTimeout more.
func (d *nodeDaemon) login(certificates service.Certificates, signals chan os.Signal) error {
	s, cfg := d.settings, d.config()
	if certificates != nil {
		certificates.SetLog(d.log)
		cfg.TLS = identity.Dialing(certificates.Current, nil)
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	d.recallDrain()
	if s.stateDir() != "" {
		ctx = transport.WithMemory(ctx, settings.OpenKnownServers(d.programs.Context(), s.StateDir, s.Cluster, s.Servers, d.log))
	}
	untilShutdown, shutDown := context.WithCancel(ctx)
	defer shutDown()
	var waiting sync.WaitGroup
	stopped := false
	over := make(chan struct{})
	waiting.Go(func() {
		select {
		case <-signals:
			stopped = true
		case <-over:
			return
		}
		if s.inherits && d.kernel.stopKind() == stopForShutdown { // without its logout the machine would be fenced
			shutDown()
			select {
			case <-time.After(logoutTimeout):
			case <-over:
			}
		}
		cancel()
	})
	failedSession, silence := d.kernelFailsAfter()
	d.programs.AwaitExpiry(untilShutdown, failedSession, silence)
	node, err := d.kernel.connect(ctx, cfg)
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
	d.programs.Restore()
	d.showLostRecord()
	var running sync.WaitGroup
	running.Go(d.forwarder.followMaster)
	running.Go(func() { d.forwarder.inspectPrograms(d.programs.Context()) })
	running.Go(d.watchStorage)
	running.Go(d.watchRoom)
	running.Go(d.watchUnits)
	running.Go(d.watchRefusals)
	running.Go(func() { d.programs.DeliverKills(d.forwarder.sendKill) })

	sockets := d.listen(&running)
	running.Go(func() {
		d.startDLM()
		notify("READY=1\nSTATUS=" + fmt.Sprintf("node %s is logged in", node.Name()))
	})

	err := d.wait(signals, sockets.failed)
	if d.stop == stopForShutdown {
		time.Sleep(lastReplies)
	}
	sockets.stop()
	// These two need systemd and cgroups, which may wait for a file system.
	d.refuseStop()
	d.programs.StopWatching()
	d.leaveDLM()
	d.refuseStop() // a mount may have begun
	if err != nil {
		d.stop = stopForRestart // systemd starts it again
	}
	d.sendLastKills()
	err = errors.Join(err, d.end())
	running.Wait()
	d.forwarder.calls.Close()
	d.forwarder.relay.calls.Close()
	return err
}
