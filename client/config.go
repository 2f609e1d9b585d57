package client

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
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

// Defaults and limits of Config.
const (
	// DefaultMaxInFlight is how many requests may be without an answer. If the servers allow fewer,
	// their limit counts.
	DefaultMaxInFlight = 1024
	// DefaultBatchLimit is how many requests one message may have.
	DefaultBatchLimit = 512
	// DefaultPauseMin and DefaultPauseMax bound the pause between two attempts to reach a master. It
	// doubles with each attempt, and is random in part, so that the nodes of a cluster do not come all
	// at once.
	DefaultPauseMin = 50 * time.Millisecond
	DefaultPauseMax = time.Second
	// DefaultProbeLimit is how long servers may take to name the master.
	DefaultProbeLimit = time.Second
	// DefaultCallLimit is how long one attempt to log in or out may take.
	DefaultCallLimit = 3 * time.Second

	// maxBatchLimit keeps a message below the servers' limit of 1 MiB with names of the greatest
	// length.
	maxBatchLimit = 2048
	// maxBootID and maxProcess are the limits of the contract, bytes.
	maxBootID  = 64
	maxProcess = 64
)

// Config has the settings of a Node. The zero value is right for a program on a machine where
// gulm_noded runs: it needs neither the names nor a certificate. A process that logs in by itself
// gives Cluster, Node and Servers; its machine may be fenced if it ends without Logout: see the package.
//
// Dial returns ErrInvalid for a setting that its kind of login cannot honour. Only a login through the node daemon can have
// KeepLocks and Lease. Only a direct login can have BootID, Unimportant, Machine, Container, TLS, ProbeLimit and Probes.
type Config struct {
	// Socket is that of the node daemon, used without Cluster, Node and Servers. "" means the
	// environment variable GULM_SOCKET, or DefaultSocket. A process that logs in by itself keeps the machine's log position
	// in its directory; with BootID, only if Socket is set.
	Socket string
	// OnEnd is what the end of this process without Logout means for its locks. After a direct login the machine is fenced, as
	// the package describes; there FenceNode keeps another program from reporting the end instead, and cannot be combined with Unimportant.
	//
	// It no longer applies after a failed Dial, a Logout or the return of RunLocked, apart from the exceptions that those list. During an
	// outage the logout takes effect later, even after the exit. If the run directory is full or read-only then, OnEnd applies to the exit.
	OnEnd ProgramEnd
	// Lease is for a program that does not watch its locks, if it uses a lockspace under PolicyLease: that
	// lockspace's time-to-live. Before others can get the locks, the node daemon ends the program and all
	// processes that keep its locks (SIGTERM, then SIGKILL). 0 means never. A session that has not been
	// granted anything yet, such as that of a standby of Lead, is exempt.
	Lease time.Duration

	// Cluster is the name of the cluster. Servers of another cluster refuse the login.
	Cluster string
	// Node is this node's name in nodes.ccs.
	Node string
	// Servers has host:port of lock servers, in any order. One that answers is enough: it names the
	// others. Several addresses of one server may be separated by commas.
	Servers []string
	// BootID is different after every boot of the node, 1 to 64 bytes. "" means the kernel's.
	BootID string
	// Process describes the process in lists of sessions. "" means the program's name. Longer texts are
	// cut after 64 bytes.
	Process string
	// Unimportant: if this process fails, only its own session ends, and the node is not expired, while it
	// is in lockspaces with leases only. Without it that is so while it is in no lockspace.
	Unimportant bool
	// Locked: while this process is logged in, the lock servers refuse a shutdown that would lose their
	// quorum. Mounted file systems need that.
	Locked bool
	// Machine tells the hardware of this node apart from all others, such as a serial number. After a crash of a physical
	// machine, or a boot of the whole cluster, a login with a new BootID on the same Machine need not wait for the fence. "" means what the
	// firmware and the network adapters say; root may read more of it than others. Set it for virtual machines whose programs
	// do not run as root. Together with BootID it simulates a physical machine.
	Machine string
	// Container says whether the node is a container, so that a new BootID does not prove that the node
	// has booted: it is that of the host. nil means to look for the usual signs of a container.
	Container *bool
	// SinceBoot returns the time since this machine was started, suspends included. nil means the kernel's
	// clock. Set it where machines are simulated: the node daemon and its programs compare such times.
	SinceBoot func() time.Duration
	// TLS has the node's certificate and the CA; see TLSFiles. Instead of host names it is checked that the
	// other side is a lock server of the cluster, unless InsecureSkipVerify is set. nil means unencrypted
	// connections, which are allowed to loopback addresses only.
	TLS *tls.Config
	// Dialer opens connections; nil means TCP.
	Dialer func(ctx context.Context, addr string) (net.Conn, error)
	// Log gets changes of the state, and warnings of mistakes that no result can tell, such as Close instead of Logout. With nil, only
	// those warnings are logged, to slog.Default. Its handler is called in order by a separate goroutine, and may block:
	// some thousand records wait for it, further ones are dropped and counted. Dial, Logout, Close and Exec wait briefly for it.
	Log *slog.Logger

	// MaxInFlight is how many requests may be without an answer, 0 for DefaultMaxInFlight.
	MaxInFlight int
	// BatchLimit is how many requests one message may have, 1 to 2048, 0 for DefaultBatchLimit.
	BatchLimit int
	// PauseMin and PauseMax bound the pause between two attempts to reach a master, 0 for
	// DefaultPauseMin and DefaultPauseMax. Where the session depends on an attempt, these two defaults and the next two
	// are shortened to fit the cluster's expiry time; values that are set are not.
	PauseMin, PauseMax time.Duration
	// ProbeLimit is how long servers may take to name the master, 0 for DefaultProbeLimit.
	ProbeLimit time.Duration
	// CallLimit is how long one attempt to log in or out may take, 0 for DefaultCallLimit.
	CallLimit time.Duration

	// Probes check that the node can work, and stop its heartbeats if it cannot. nil means
	// DefaultProbes(), an empty slice none. The node daemon has its own.
	Probes []Probe

	// daemon has the settings of the node daemon; see Internal.
	daemon machine.Config
	// mistakes gets those of the caller that no result can tell. It is Log, but not discarded by default.
	mistakes *slog.Logger
	// ownLogQueue is the queue in front of both, nil if they need none or the caller flushes it.
	ownLogQueue *logqueue.Queue
	// stands: the login is that of a candidate of Lead.
	stands bool
	// follows: it is for WatchLeader, which does not log in.
	follows bool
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
	// nested is LoginRequest.nested.
	nested bool
}

// JoinOptions has the settings for Node.Join. The zero value joins or creates a lockspace with the
// defaults.
type JoinOptions struct {
	// Policy is what must happen before the locks of a failed node are released. All nodes must give the
	// same policy.
	Policy Policy
	// Lease is the time-to-live for PolicyLease, which requires one for a new lockspace: from
	// Node.Expiry to one day, rounded up to milliseconds. 0 means that of the existing lockspace.
	Lease time.Duration
	// Exclusive fails with ErrExists if the lockspace exists, Existing with ErrNoLockspace if it does
	// not. Both together are ErrInvalid.
	Exclusive, Existing bool
	// KeepValues keeps value blocks of resources without a lock. The session that creates the lockspace decides that, and Join fails
	// with ErrPolicy if the lockspace exists without the option: so set it in every program.
	// Once the lock servers may have lost log entries, blocks that were never written have ValueNotValid.
	// Lost first writes can give other unwritten blocks that status too: about 1 in 100,000 after 1,000 lost names, and 4% after 10,000.
	// After as many dropped lockspaces, the same share of new lockspaces begins with it.
	KeepValues bool
	// FairRanges grants byte ranges first come, first served: a free range is not granted either while an
	// earlier request that conflicts waits. Without it only held ranges conflict, as on Linux, and readers
	// may keep a writer waiting. It counts only between owners that hold nothing. As with KeepValues, the session that creates
	// the lockspace decides, or Join fails. With a Cache, set it in every session: no file is delegated then.
	FairRanges bool
	// ValueLen is the length of value blocks in bytes, 1 to 255. 0 means that of the lockspace, 32 for a
	// new one.
	ValueLen int
	// Cache, if not nil, keeps locks on this node after Unlock, and files whose byte ranges only this node uses, until
	// others want them.
	Cache *Cache
	// OnBlocking, if not nil, replaces Lock.Blocking in this lockspace: it is called when requests wait
	// for a lock to give way to a mode. If several wait, there is one call with a mode that covers them
	// all.
	//
	// One goroutine makes the calls for all lockspaces of the node, after the lock is granted, but maybe
	// before Lock has returned it. OnBlocking may call anything; what waits delays the calls for
	// other locks. A call is delayed while the node's locks are lost, and dropped if its lock has ended.
	OnBlocking func(l *Lock, wanted Mode)
	// OnResult gets the results of StartLock, StartConvert and StartUnlock: nil, or the error that Lock,
	// Convert or UnlockWait would have returned. The goroutine of OnBlocking calls it, so that there is one
	// order of results and blocking callbacks: that of the servers for each lock. While the node's locks are
	// lost, a grant is delayed together with the results after it. It becomes an error if the session ends
	// first, or LeaveForce or Withdraw ends the lock.
	OnResult func(l *Lock, err error)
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
		Cluster: c.Cluster, Node: c.Node, Servers: c.Servers, Local: c.local, Socket: c.Socket, RunDir: c.daemon.RunDir, TLS: c.TLS, Dialer: c.Dialer, Log: c.Log,
		PauseMin: c.PauseMin, PauseMax: c.PauseMax, ProbeLimit: c.ProbeLimit, CallLimit: c.CallLimit, Explicit: c.explicit,
	}}
}

// route returns the settings for finding the master.
func (c *Config) route() *route.Config { return new(c.core().Config) }

// application returns the settings for a login through the node daemon.
func (c *Config) application() job.Application {
	return job.Application{SinceBoot: c.SinceBoot, AwaitsDaemon: c.stands, Request: &gulmv1.LoginRequest{
		Process: c.Process, Locked: c.Locked, Job: c.job, Run: c.run, First: c.first, Nested: c.nested,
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
	if err := c.daemon.Watchdog.Check(); err != nil {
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
