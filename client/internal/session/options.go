package session

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
	"unicode/utf8"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/internal/watchdog"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

// Defaults and limits of Config.
const (
	DefaultMaxInFlight = 1024
	DefaultBatchLimit  = 512
	DefaultPauseMin    = 50 * time.Millisecond
	DefaultPauseMax    = time.Second
	DefaultProbeLimit  = time.Second
	DefaultCallLimit   = 3 * time.Second

	// maxBatchLimit keeps a message below the servers' limit of 1 MiB with names of the greatest
	// length.
	maxBatchLimit = 2048
	// maxBootID and maxProcess are the limits of the contract, bytes.
	maxBootID  = 64
	maxProcess = 64
)

// Config has the settings of a Node.
type Config struct {
	Socket string
	OnEnd  ProgramEnd
	Lease  time.Duration
	// RunDir is set by the node daemon only. Its session outlives the process: a new one with the same
	// folder takes it over. Local programs see there that the node is alive.
	RunDir string
	// Programs is set by the node daemon only: it returns the sessions of the programs that are logged in.
	Programs func() []uint64
	// Holds is set by the node daemon only, if its watchdog is to be fed while it is idle. It reports true from before the
	// servers can grant anything to a program or the kernel until they have confirmed the end of that.
	Holds func() bool
	// OnKernelLocks is set by the node daemon only: the servers ask for locks of this machine's kernel. It does not
	// wait; the answer goes to Driver.SendKernelLocks.
	OnKernelLocks func(*gulmv1.KernelLocksQuery)
	// OnEndJob is set by the node daemon only: an operator ends the job of one of its programs. It does not wait. Ending returns the
	// sessions for which the daemon has recorded that.
	OnEndJob func(*gulmv1.EndOrder)
	Ending   func() []uint64
	// OnShed is set by the node daemon only. It is called with each EventShed, and does not wait. A kernel that has fewer locks than
	// above may keep them.
	OnShed func(above uint64)
	// OnExpired is set by the node daemon only. Dial calls it whenever the servers reject the login because the node has
	// failed: the sessions of its earlier programs are over.
	OnExpired func()

	Cluster     string
	Node        string
	Servers     []string
	BootID      string
	Process     string
	Unimportant bool
	Locked      bool
	Machine     string
	Container   *bool
	SinceBoot   func() time.Duration
	TLS         *tls.Config
	Dialer      func(ctx context.Context, addr string) (net.Conn, error)
	Log         *slog.Logger
	// mistakes gets those of the caller that no result can tell. It is Log, but not discarded by default.
	mistakes *slog.Logger
	// ownLogQueue is the queue in front of both, nil if they need none or the caller flushes it.
	ownLogQueue *logqueue.Queue
	// stands: the login is that of a candidate of Lead.
	stands bool
	// follows: it is for WatchLeader, which does not log in.
	follows bool

	MaxInFlight        int
	BatchLimit         int
	PauseMin, PauseMax time.Duration
	ProbeLimit         time.Duration
	CallLimit          time.Duration

	Probes    []Probe
	Watchdog  Watchdog
	ShutsDown func() bool

	// explicit has the pauses and limits that the program has set, and 0 for the others.
	explicit timing.Retry
	// local: the node daemon at Servers[0] logs this process in.
	local bool
	// job is set for the session of RunLocked.
	job gulmv1.JobWait
	// election is set for the session of RunLocked.
	election election
	// run names the lock of that session for the node daemon.
	run *gulmv1.Run
	// first is LoginRequest.first.
	first []*gulmv1.Request

	// armWatchdog is set by tests; see watchdog.Config.
	armWatchdog func(path string, timeout time.Duration) (watchdog.Device, time.Duration, error)
}

// JoinOptions has the settings for Node.Join.
type JoinOptions struct {
	Policy              Policy
	Lease               time.Duration
	Exclusive, Existing bool
	KeepValues          bool
	FairRanges          bool
	ValueLen            int
	Cache               *Cache
	OnBlocking          func(l *Lock, wanted Mode)
	OnResult            func(l *Lock, err error)
}

// withDefaults returns c with its defaults, or an error that wraps ErrInvalid.
func (c Config) withDefaults() (Config, error) {
	if c.Cluster == "" && c.Node == "" && len(c.Servers) == 0 {
		c.useDaemon()
	}
	if err := c.checkKind(); err != nil {
		return c, err
	}
	if c.Process == "" && len(os.Args) > 0 { // a library may have no arguments
		c.Process = filepath.Base(os.Args[0])
	}
	c.Process = text.Clip(c.Process, maxProcess)

	if c.SinceBoot == nil {
		c.SinceBoot = live.SinceBoot
	}
	c.mistakes, c.ownLogQueue = logqueue.Wrap(cmp.Or(c.Log, slog.Default()))
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	} else {
		c.Log = c.mistakes
	}
	if c.Dialer == nil {
		c.Dialer = dialTCP
		if c.local {
			c.Dialer = job.DialUnix
		}
	}
	c.MaxInFlight = cmp.Or(c.MaxInFlight, DefaultMaxInFlight)
	c.BatchLimit = cmp.Or(c.BatchLimit, DefaultBatchLimit)
	c.explicit = timing.Retry{PauseMin: c.PauseMin, PauseMax: c.PauseMax, Locate: c.ProbeLimit, Call: c.CallLimit}
	c.PauseMin = cmp.Or(c.PauseMin, DefaultPauseMin)
	c.PauseMax = cmp.Or(c.PauseMax, max(DefaultPauseMax, c.PauseMin))
	c.ProbeLimit = cmp.Or(c.ProbeLimit, DefaultProbeLimit)
	c.CallLimit = cmp.Or(c.CallLimit, DefaultCallLimit)
	c.Servers = slices.Clone(c.Servers)
	c.TLS = route.WithServerCheck(c.TLS, c.Cluster)

	if c.Probes == nil {
		c.Probes = DefaultProbes()
	}
	c.Probes = slices.Clone(c.Probes)
	for i := range c.Probes {
		var err error
		if c.Probes[i], err = c.Probes[i].withDefaults(); err != nil {
			return c, err
		}
	}
	return c, c.check()
}

// logFlushLimit bounds the wait for Config.Log in calls after which the process may exit.
const logFlushLimit = 250 * time.Millisecond

func (c *Config) flushLog() { c.ownLogQueue.Flush(logFlushLimit) }

// core returns the settings for the session, and for finding its master.
func (c *Config) core() core.Config {
	return core.Config{MaxInFlight: c.MaxInFlight, BatchLimit: c.BatchLimit, Config: route.Config{
		Cluster: c.Cluster, Node: c.Node, Servers: c.Servers, Local: c.local, Socket: c.Socket, RunDir: c.RunDir, TLS: c.TLS, Dialer: c.Dialer, Log: c.Log,
		PauseMin: c.PauseMin, PauseMax: c.PauseMax, ProbeLimit: c.ProbeLimit, CallLimit: c.CallLimit, Explicit: c.explicit,
	}}
}

// route returns the settings for finding the master.
func (c *Config) route() *route.Config { return new(c.core().Config) }

// application returns the settings for a login through the node daemon.
func (c *Config) application() job.Application {
	return job.Application{SinceBoot: c.SinceBoot, AwaitsDaemon: c.stands, Request: &gulmv1.LoginRequest{
		Process: c.Process, Locked: c.Locked, Job: c.job, Run: c.run, First: c.first,
		Program: &gulmv1.Program{OnEnd: gulmv1.ProgramEnd(c.OnEnd), LeaseMs: c.Lease.Milliseconds()},
	}}
}

// process returns the settings for a direct login.
func (c *Config) process() machine.Process {
	return machine.Process{
		Name: c.Process, Unimportant: c.Unimportant, Locked: c.Locked, ReleasesLocks: c.OnEnd == ReleaseLocks, Job: c.job,
		BootID: c.BootID, Machine: c.Machine, Container: c.Container, SinceBoot: c.SinceBoot,
	}
}

// check returns the first error in a configuration whose defaults are set.
func (c Config) check() error {
	invalid := func(format string, args ...any) error {
		return fmt.Errorf("client: "+format+": %w", append(args, ErrInvalid)...)
	}

	switch {
	case c.local:
	case c.Cluster == "":
		return invalid("Config.Cluster is empty; give the name in cluster.ccs")
	case c.Node == "" && !c.follows:
		return invalid("Config.Node is empty; give this node's name in nodes.ccs")
	case len(c.Servers) == 0:
		return invalid("Config.Servers is empty; give host:port of the lock servers")
	}
	switch {
	case len(c.BootID) > maxBootID:
		return invalid("Config.BootID has %d bytes, must have at most %d", len(c.BootID), maxBootID)
	case !utf8.ValidString(c.Cluster + c.Node + c.BootID):
		return invalid("Config.Cluster, Node and BootID are %q, %q and %q, must be UTF-8", c.Cluster, c.Node, c.BootID)
	case c.OnEnd < ReleaseLocks || c.OnEnd > FenceNode || c.Lease < 0:
		return invalid("Config.OnEnd must be ReleaseLocks, KeepLocks or FenceNode, and Config.Lease not negative")
	case c.OnEnd == FenceNode && c.Unimportant:
		return invalid("Config.Unimportant avoids the fence that Config.OnEnd asks for; remove one of them")
	case c.MaxInFlight < 1:
		return invalid("Config.MaxInFlight is %d, must be at least 1", c.MaxInFlight)
	case c.BatchLimit < 1 || c.BatchLimit > maxBatchLimit:
		return invalid("Config.BatchLimit is %d, must be 1 to %d", c.BatchLimit, maxBatchLimit)
	case c.PauseMin < 0 || c.PauseMax < c.PauseMin || c.ProbeLimit < 0 || c.CallLimit < 0:
		return invalid("pauses and limits must not be negative, and PauseMin not above PauseMax")
	}
	if err := c.Watchdog.Check(); err != nil {
		return err
	}

	for _, addr := range c.Servers {
		if c.local {
			break
		}
		if host.EndpointHosts(addr) == nil {
			return invalid("server address %q is not host:port", addr)
		}
		if c.TLS == nil && !host.IsLoopback(addr) {
			return invalid("server %s is not a loopback address, and Config.TLS is nil: "+
				"unencrypted connections are allowed to loopback addresses only; set Config.TLS", addr)
		}
	}
	return nil
}

// dialTCP is the default Dialer.
func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}
