package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
	"lock_gulmd/server/internal/replica/succession"
)

// Defaults of the settings in Config that are zero.
const (
	DefaultHeartbeatTimeout  = 600 * time.Millisecond
	DefaultElectionTimeout   = time.Second
	DefaultLeaderLease       = time.Second
	DefaultCommitTimeout     = 50 * time.Millisecond
	DefaultRPCTimeout        = 10 * time.Second
	DefaultHelloTimeout      = 5 * time.Second
	DefaultExpiry            = 6 * time.Second
	DefaultStoreStallLimit   = 100 * time.Second // below the bound of the nodes' round-trip probe
	DefaultTransferContact   = 500 * time.Millisecond
	DefaultSnapshotInterval  = 30 * time.Second
	DefaultSnapshotThreshold = 8192
	DefaultSnapshotBytes     = 16 << 20
	DefaultTrailingLogs      = 10240
	DefaultMaxAppendEntries  = 512
	DefaultMaxLog            = 256 << 20
	DefaultMaxInFlight       = 256
	DefaultMaxInFlightBytes  = 64 << 20
	DefaultMaxCommand        = 1 << 20
	DefaultMaxHandshakes     = 256
	DefaultMinFree           = 128 << 20
	DefaultWarnFree          = 1 << 30
)

// HungAfter is the longest that a write takes on a disk that works.
const HungAfter = guard.HungAfter

// The log stores that Config.LogStore may name.
const (
	LogStoreWAL  = disk.LogStoreWAL  // files of a fixed size: one sync per append
	LogStoreBolt = disk.LogStoreBolt // BoltDB: slower, one file
)

// Config says which server this is, who the others are and where its data lies.
// Zero settings take their defaults; Cluster, Server, Servers, Stream, Fatal and
// either Dir or Memory are required.
type Config struct {
	Cluster string // the cluster's name; a server of another cluster is refused
	Server  string // this server's name, one of Servers
	Servers []Peer // all servers at the start; SetServers changes them
	Dir     string // data folder; locked while the replica is open
	// MembershipDir is a folder outside Dir, and not on the same disk if that is mounted.
	// It remembers that this server belongs to a cluster, so that a data folder that is
	// empty because its disk is missing does not pass for that of a new server. Memory
	// remembers it by itself. Without either nothing is remembered.
	MembershipDir string
	// Marked reports whether the cluster is known to have run, even if not on this machine. That counts like a record
	// in MembershipDir. It may be nil.
	Marked func() bool
	// Unfit, unless it is empty, says why no new cluster is bootstrapped with this configuration.
	Unfit string
	// Stream is taken over by Open and closed by Close, or when Open fails.
	Stream StreamLayer
	Log    *slog.Logger // default: discard

	// LogStore is "wal" (default) or "bolt". Open converts the log of the other store.
	LogStore string
	// Memory, when set, replaces Dir: everything is kept in memory. For tests.
	Memory *Memory

	// ConfigDigest is compared with every peer's while neither belongs to a cluster yet: all
	// founders must have the same configuration. A peer that differs is refused.
	// At most 1024 bytes. It is opaque here: give each section its own part if
	// OnMismatch shall be able to say which one differs.
	ConfigDigest string
	// OnMismatch, when set, is called for every peer that is refused or refuses us.
	// It may be called often and from many goroutines, and must not block.
	OnMismatch func(Mismatch)
	// Synced, when set, is called with the time that the disk took for some entries of the log.
	Synced func(time.Duration)
	// Roster, when set, returns the disks of the cluster as the machine has them from the
	// log, the zero value if it has none yet. It must be safe for concurrent use.
	Roster func() Roster
	// Level says which commands this program knows, and Release is its version, of at most 255
	// bytes. Each server tells the others; see PeerStatus.
	Level   uint32
	Release string
	// CheckLevel, when set, returns an error if a server of that level cannot take part. It must
	// be safe for concurrent use. Without it, all servers must run the same release.
	CheckLevel func(level uint32) error
	// MinLevel is the lowest Level of a server that this one talks to, whatever level the cluster has. MinRelease is the first version with it.
	MinLevel   uint32
	MinRelease string
	// VerifyPeer, when set, compares the name that the other end of conn claims
	// with what its certificate proves. conn is the one that Stream has made. An
	// error refuses the connection.
	VerifyPeer func(conn net.Conn, server string) error
	// ProbeClientPort, when set, returns an error unless a server answers on a new connection to the port that nodes use.
	// Leadership then avoids servers that do not. It must be safe for concurrent use.
	ProbeClientPort func(ctx context.Context, server string) error

	// MarkDir is a folder that loses its files when the machine loses power, such as
	// one in /run. There the server notes what its disk has acknowledged, and so
	// proves after a restart that the disk has forgotten nothing. Without it every
	// start is doubtful: see Status.Doubtful. Memory keeps the mark by itself.
	MarkDir string
	// BootID differs after each boot of this machine. MarkDir needs it.
	BootID string
	// Expiry is how long a holder may still trust its locks after its last sign of
	// life from a master. For so long a missing server is waited for before an
	// election goes on in doubt. It must be safe for concurrent use. Default: DefaultExpiry.
	Expiry func() time.Duration
	// DoubtCommand returns the command that opens a doubt. It becomes the first entry
	// of a term that was won while committed entries may be lost: doubtful servers
	// voted and the absent ones did not answer. It is called on raft's main
	// goroutine and must not call this package. Without it such an election fails.
	DoubtCommand func(term uint64, absent []string) []byte
	// Digest returns the digest of the machine and the index of the last command that it
	// has applied, as of one moment. Each server tells the leader; see PeerStatus. It
	// must be safe for concurrent use. Without it nothing is told.
	Digest func() (index, digest uint64)
	// Node reports whether a node daemon is logged in on this machine, or has ended without a
	// logout since the boot. Each server tells the leader; see PeerStatus. It must be safe for
	// concurrent use. Without it there is no node daemon.
	Node func() bool
	// Seen returns the newest log position that a process on this machine has seen as a node; nil means none.
	Seen func() (term, index uint64)
	// Boot returns the present boot of this machine. Each server tells the leader; see PeerStatus. Nil means that it is unknown.
	Boot func() Boot

	// Fatal is called once when the process must stop: the disk failed or
	// stalled, a stored command is damaged, the machine found itself diverged.
	// It should log and exit. It runs on the goroutine that found the fault and
	// must not call Close. When it returns, the replica stays cut off from its
	// peers and refuses everything.
	Fatal func(error)

	HeartbeatTimeout time.Duration // silence of the leader before an election is tried
	ElectionTimeout  time.Duration // length of one election, >= HeartbeatTimeout
	LeaderLease      time.Duration // a leader without a majority for so long steps down
	CommitTimeout    time.Duration // followers of an idle leader learn the commit index within about twice this
	RPCTimeout       time.Duration // limit of one request between servers
	HelloTimeout     time.Duration // limit of the exchange that opens a connection
	MaxHandshakes    int           // connections that have not yet said who they are

	StoreStallLimit time.Duration // a store call that takes longer is fatal
	TransferContact time.Duration // leadership goes only to a server heard from so recently

	SnapshotInterval  time.Duration // how often it is checked whether a snapshot is due (up to twice this)
	SnapshotThreshold uint64        // entries since the last snapshot that make one due
	SnapshotBytes     int64         // the same for their bytes, unless the last snapshot is larger.
	TrailingLogs      uint64        // entries kept behind a snapshot; >= 2 x MaxInFlight
	// MaxLog is how many bytes the log may take on the disk before it is trimmed further
	// than TrailingLogs says, after a snapshot if necessary. The newest 2 x MaxInFlight
	// entries are always kept.
	MaxLog           uint64
	MaxAppendEntries int   // entries per request to a follower and per local write, 1 to 1024
	MaxInFlight      int   // commands proposed and not yet applied, and the longest uncommitted tail that may grow
	MaxInFlightBytes int64 // bytes of these commands
	MaxCommand       int   // bytes of one command

	// MinFree are the bytes that must be free in Dir to begin a new disk. With less the
	// log of a disk that is in use is kept as short as possible.
	MinFree  uint64
	WarnFree uint64 // bytes below which the server warns

	servers *roster.Directory // the present list of servers
	hooks   hooks
}

// hooks lets tests of this package take guards away and put faults in.
type hooks struct {
	fastPath     bool                           // hand raft's heartbeat handler to the transport
	noStallWatch bool                           // do not time store calls
	noTailCap    bool                           // accept any MaxInFlight
	noVerify     bool                           // start from a damaged snapshot or log
	noHello      bool                           // accept any peer
	noDoubt      bool                           // trust every disk
	noRedial     bool                           // take the end of connections for the end of a process
	segmentSize  int64                          // of the log's files
	send         func(to string, rpc any) error // called before each request to a peer; an error drops it
	faults       func(*disk.Disk)               // replace stores beneath the guards
}

func (c Config) withDefaults() Config {
	c.LogStore = cmp.Or(c.LogStore, LogStoreWAL)
	c.HeartbeatTimeout = cmp.Or(c.HeartbeatTimeout, DefaultHeartbeatTimeout)
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, max(DefaultElectionTimeout, c.HeartbeatTimeout))
	c.LeaderLease = cmp.Or(c.LeaderLease, max(DefaultLeaderLease, c.HeartbeatTimeout))
	c.CommitTimeout = cmp.Or(c.CommitTimeout, DefaultCommitTimeout)
	c.RPCTimeout = cmp.Or(c.RPCTimeout, DefaultRPCTimeout)
	c.HelloTimeout = cmp.Or(c.HelloTimeout, DefaultHelloTimeout)
	if c.Expiry == nil {
		c.Expiry = func() time.Duration { return DefaultExpiry }
	}
	c.MaxHandshakes = cmp.Or(c.MaxHandshakes, DefaultMaxHandshakes)

	c.StoreStallLimit = cmp.Or(c.StoreStallLimit, DefaultStoreStallLimit)
	c.TransferContact = cmp.Or(c.TransferContact, DefaultTransferContact)

	c.SnapshotInterval = cmp.Or(c.SnapshotInterval, DefaultSnapshotInterval)
	c.SnapshotThreshold = cmp.Or(c.SnapshotThreshold, DefaultSnapshotThreshold)
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, DefaultSnapshotBytes)
	c.TrailingLogs = cmp.Or(c.TrailingLogs, DefaultTrailingLogs)
	c.MaxAppendEntries = cmp.Or(c.MaxAppendEntries, DefaultMaxAppendEntries)

	c.MaxInFlight = cmp.Or(c.MaxInFlight, DefaultMaxInFlight)
	c.MaxInFlightBytes = cmp.Or(c.MaxInFlightBytes, DefaultMaxInFlightBytes)
	c.MaxCommand = cmp.Or(c.MaxCommand, DefaultMaxCommand)

	c.MaxLog = cmp.Or(c.MaxLog, DefaultMaxLog)
	c.MinFree = cmp.Or(c.MinFree, DefaultMinFree)
	c.WarnFree = cmp.Or(c.WarnFree, DefaultWarnFree)

	c.hooks.segmentSize = cmp.Or(c.hooks.segmentSize, storage.SegmentSize)

	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	c.hooks.noRedial = c.hooks.noRedial || c.Memory != nil && c.Memory.noRedial
	c.servers = roster.NewDirectory(c.Servers)
	return c
}

// forDisk returns the settings of the data directory.
func (c Config) forDisk() disk.Config {
	d := disk.Config{
		Cluster: c.Cluster, Server: c.Server, Dir: c.Dir, MembershipDir: c.MembershipDir, MarkDir: c.MarkDir, BootID: c.BootID,
		LogStore: c.LogStore, MinFree: c.MinFree, Log: c.Log, Remedy: c.remedy(), SegmentSize: c.hooks.segmentSize,
		NoDoubt: c.hooks.noDoubt, NoHello: c.hooks.noHello, NoVerify: c.hooks.noVerify,
	}
	if c.Memory != nil {
		d.Memory = c.Memory.data
	}
	return d
}

// forRoster returns what this server shows to the others.
func (c Config) forRoster() roster.Config {
	return roster.Config{
		Cluster: c.Cluster, Server: c.Server, Servers: c.servers, Dir: c.Dir, ConfigDigest: c.ConfigDigest, Level: c.Level, Release: c.Release,
		CheckLevel: c.CheckLevel, Marked: c.Marked, Unfit: c.Unfit, Node: c.Node, Seen: c.Seen, NoHello: c.hooks.noHello,
	}
}

// forLink returns the settings of the connections.
func (c Config) forLink() link.Config {
	return link.Config{
		Config: c.forRoster(), Stream: c.Stream, Log: c.Log, MinLevel: c.MinLevel, MinRelease: c.MinRelease,
		HeartbeatTimeout: c.HeartbeatTimeout, HelloTimeout: c.HelloTimeout, MaxHandshakes: c.MaxHandshakes,
		CheckMember: c.forDisk().CheckMember, OnMismatch: c.OnMismatch, Roster: c.Roster, VerifyPeer: c.VerifyPeer, NoRedial: c.hooks.noRedial,
	}
}

// forGuard returns the settings of the guard around the stores.
func (c Config) forGuard() guard.Config {
	g := guard.Config{StallLimit: c.StoreStallLimit, Synced: c.Synced, Dir: c.Dir, Log: c.Log}
	if c.hooks.noStallWatch {
		g.StallLimit = 0
	}
	return g
}

// Boot is what a server tells the leader about the present boot of its machine.
type Boot = election.Boot

// BootOf returns the Boot with a boot ID.
func BootOf(bootID string, firstTerm uint64) Boot { return election.BootOf(bootID, firstTerm) }

// forElection returns the settings of the transport.
func (c Config) forElection() election.Config {
	return election.Config{
		Server: c.Server, Log: c.Log,
		HeartbeatTimeout: c.HeartbeatTimeout, ElectionTimeout: c.ElectionTimeout, LeaderLease: c.LeaderLease, RPCTimeout: c.RPCTimeout,
		Expiry: c.Expiry, DoubtCommand: c.DoubtCommand, Digest: c.Digest, Node: c.Node, Seen: c.Seen, Boot: c.Boot,
		FastPath: c.hooks.fastPath, Send: c.hooks.send,
	}
}

// forSuccession returns the settings by which a leader is replaced.
func (c Config) forSuccession() succession.Config {
	return succession.Config{
		Server: c.Server, Log: c.Log, Others: c.forRoster().Others, Configured: c.servers.Has,
		HeartbeatTimeout: c.HeartbeatTimeout, ElectionTimeout: c.ElectionTimeout, LeaderLease: c.LeaderLease, TransferContact: c.TransferContact,
		Expiry: c.Expiry, Node: c.Node, ProbeClientPort: c.ProbeClientPort, NoStallWatch: c.hooks.noStallWatch,
	}
}

// validate reports every fault of a configuration with its defaults filled in.
func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	if c.Cluster == "" || len(c.Cluster) > handshake.MaxName {
		bad("the cluster's name must have 1 to %d bytes", handshake.MaxName)
	}
	if len(c.ConfigDigest) > handshake.MaxDigest {
		bad("the configuration digest has %d bytes, at most %d are allowed", len(c.ConfigDigest), handshake.MaxDigest)
	}

	if c.Stream == nil {
		bad("no stream layer given")
	}
	if c.Fatal == nil {
		bad("no Fatal function given")
	}

	if (c.Dir == "") == (c.Memory == nil) {
		bad("give either a data directory or memory stores")
	}
	if c.LogStore != LogStoreWAL && c.LogStore != LogStoreBolt {
		bad("unknown log store %q: use %q or %q", c.LogStore, LogStoreWAL, LogStoreBolt)
	}

	errs = append(errs, c.validateServers()...)
	errs = append(errs, c.validateLimits()...)
	return errors.Join(errs...)
}

func (c Config) validateServers() []error {
	var errs []error
	names, addrs := map[string]bool{}, map[string]bool{}

	for _, p := range c.Servers {
		switch {
		case p.Name == "" || len(p.Name) > handshake.MaxName:
			errs = append(errs, fmt.Errorf("server name %q must have 1 to %d bytes", p.Name, handshake.MaxName))
		case names[p.Name]:
			errs = append(errs, fmt.Errorf("server %s is listed twice", p.Name))
		case p.RaftAddr == "":
			errs = append(errs, fmt.Errorf("server %s has no address", p.Name))
		case addrs[p.RaftAddr]:
			errs = append(errs, fmt.Errorf("address %s of server %s belongs to another server too", p.RaftAddr, p.Name))
		}
		names[p.Name], addrs[p.RaftAddr] = true, true
	}

	if !names[c.Server] {
		errs = append(errs, fmt.Errorf("this server, %q, is not in the list of servers", c.Server))
	}
	return errs
}

func (c Config) validateLimits() []error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	if c.MaxAppendEntries < 1 || c.MaxAppendEntries > 1024 {
		bad("MaxAppendEntries is %d, allowed are 1 to 1024", c.MaxAppendEntries)
	}
	if c.MaxInFlight < 1 || c.MaxCommand < 1 || c.MaxInFlightBytes < int64(c.MaxCommand) || c.MaxHandshakes < 1 {
		bad("MaxInFlight, MaxCommand and MaxHandshakes must be positive and MaxInFlightBytes at least MaxCommand")
	}

	// A tail of uncommitted entries may reach twice MaxInFlight (admission.admit).
	if !c.hooks.noTailCap && 2*uint64(max(c.MaxInFlight, 0)) > c.TrailingLogs {
		bad("MaxInFlight is %d, more than half of TrailingLogs (%d): a divergent server could be sent snapshots without end", c.MaxInFlight, c.TrailingLogs)
	}

	for _, d := range []struct {
		name string
		v    time.Duration
	}{
		{"RPCTimeout", c.RPCTimeout},
		{"HelloTimeout", c.HelloTimeout},
		{"Expiry", c.Expiry()},
		{"StoreStallLimit", c.StoreStallLimit},
		{"TransferContact", c.TransferContact},
	} {
		if d.v < time.Millisecond {
			bad("%s is %v, at least 1ms is needed", d.name, d.v)
		}
	}
	return errs
}

// remedy says what to do after a damaged data folder has been moved away.
func (c Config) remedy() string {
	if len(c.Servers) == 1 {
		return "and put a whole copy in its place, or restore a backup with gulm_tool recover --from-file FILE; without one, bootstrap a new cluster with an empty directory and gulm_tool bootstrap"
	}
	return "start it with an empty directory and admit it with gulm_tool server replace " + text.Operands(c.Server)
}
