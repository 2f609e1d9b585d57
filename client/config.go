package client

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"

	"lock_gulmd/client/internal/session"
)

// DefaultSocket is where the node daemon listens.
const DefaultSocket = "/run/gulm/node.sock"

// ProgramEnd says what the end of a program means for its locks, if it has not logged out.
type ProgramEnd int

// What the end of a program means.
const (
	// ReleaseLocks releases them at once. Such a program cannot mount file systems.
	ReleaseLocks ProgramEnd = ProgramEnd(session.ReleaseLocks)
	// KeepLocks leaves them to the next program of the same name (Config.Process) and user, which gets
	// each of them when it requests it. A request that fails or is given up leaves the lock where it was,
	// and so does a panic in RunLocked. Unlock releases it, also if a panic runs it as a deferred call.
	// They are released when the machine has booted; under PolicyManual only if it was shut down in order.
	KeepLocks ProgramEnd = ProgramEnd(session.KeepLocks)
	// FenceNode fences the machine: for programs whose work goes on without them, such as the agent of
	// a mounted file system.
	FenceNode ProgramEnd = ProgramEnd(session.FenceNode)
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
)

// Config has the settings of a Node. The zero value is right for a program on a machine where
// gulm_noded runs: it needs neither the names nor a certificate. A process that logs in by itself
// gives Cluster, Node and Servers; its machine may be fenced if it ends without Logout: see the package.
//
// Dial returns ErrInvalid for a setting that its kind of login cannot honour. Only a login through the node daemon can have
// KeepLocks and Lease. Only a direct login can have BootID, Unimportant, Machine, Container, TLS, ProbeLimit, Probes, Watchdog and ShutsDown.
type Config struct {
	// Socket is that of the node daemon, used without Cluster, Node and Servers. "" means the
	// environment variable GULM_SOCKET, or DefaultSocket. A process that logs in by itself keeps the machine's log position
	// in its directory; with BootID, only if Socket is set.
	Socket string
	// OnEnd is what the end of this process without Logout means for its locks. After a direct login the machine is fenced, as
	// the package describes; there FenceNode keeps another program from reporting the end instead, and cannot be combined with Unimportant.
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
	// Watchdog resets the machine when the locks are lost, or the node ends without Logout. The default
	// is none.
	Watchdog Watchdog
	// ShutsDown, if set, reports whether the machine is being shut down. A Logout that would leave locks to a node with a pinned
	// watchdog while a lock server is missing then succeeds, and leaves Watchdog armed. Otherwise it fails with gulmerr.ErrWatchdogPinned.
	ShutsDown func() bool
}

// TLSFiles returns the settings for Config.TLS from PEM files: the node's certificate, its key, and the
// CA of the cluster. Connections are made to lock servers of the certificate's cluster only. Renewed
// files are used from the next connection on; while they are unusable, the old ones are. The error
// names the file. The certificate of an admin or an observer is enough for WatchLeader, but not for Dial.
func TLSFiles(cert, key, ca string) (*tls.Config, error) { return session.TLSFiles(cert, key, ca) }

// TLSIdentity returns the cluster and the node that the certificate in a PEM file was issued for.
func TLSIdentity(cert string) (cluster, node string, err error) { return session.TLSIdentity(cert) }
