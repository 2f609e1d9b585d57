package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/server/internal/replica"
)

// Options configure a Server.
type Options struct {
	// Cluster is what the configuration files of this machine say; required. Once the cluster has
	// a configuration, it only gives further addresses at which to look for its servers.
	Cluster *ccs.Config
	// Files reads them again, so that status can say whether they differ, and returns the same as
	// before while they have not changed; nil if they never do.
	Files func() (*ccs.Config, error)
	// Name is this server's, one of the configured servers; required.
	Name string
	// Dir is the data folder. Memory replaces it in tests. One is required.
	Dir    string
	Memory *replica.Memory
	// RunDir is a folder that is emptied when the machine loses power; see
	// replica.Config.MarkDir.
	RunDir string
	// MembershipDir is the folder that remembers that this server belongs to a cluster, if
	// Dir is lost; see replica.Config. Empty for none.
	MembershipDir string
	// Marked reports whether the cluster is known to have run, so that it is not bootstrapped automatically. A node that
	// still has a session counts too, unless Marked is nil.
	Marked func() bool
	// Core accepts nodes and tools, Raft carries connections between the servers.
	// Both are required and are closed by Close.
	Core net.Listener
	Raft replica.StreamLayer
	// HTTPListen is the address of the HTTP port, empty for none. The server also runs while that port
	// cannot be opened.
	HTTPListen string
	// MayView is web.Config.MayView; may be nil.
	MayView func(ctx context.Context, uid uint32) error
	// Configured is called with each configuration that the server begins to use; may be nil.
	Configured func(*ccs.Config)
	// Dial reaches other servers' core addresses; nil is TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Credentials returns the present credentials of this server, which may be renewed while it
	// runs. The server adds the revocations that it has seen before or gets from others. Nil needs Insecure.
	Credentials func() *identity.Credentials
	// Insecure accepts unencrypted connections and does not authenticate clients.
	// Only for development and tests, on loopback addresses.
	Insecure bool
	// Reflection offers gRPC reflection.
	Reflection bool
	// Fencer proves that nodes cannot write; nil runs the configured agents.
	Fencer fence.Fencer
	// CheckAgents returns the warnings of ccs.Config.CheckAgents, for the status; nil checks nothing.
	CheckAgents func(context.Context, *ccs.Config) []ccs.Fault
	// AlertProgram is run for each event of the cluster while this server is master; empty for none.
	AlertProgram string
	// Log may be nil. Its handler must not block; see package logqueue.
	Log *slog.Logger
	// LogQueues are the queues behind Log. Status and metrics show the lines that they drop.
	LogQueues []*logqueue.Queue
	// Faults returns those of the daemon's own files, for status; may be nil. It must not block.
	Faults func() []string
	// Version is the release that status shows.
	Version string
	// Level is the newest level of commands that this server knows; 0 is that of this version.
	// Only tests of upgrades set a lower one.
	Level uint32
	// BootID differs after each boot of this machine; empty means the kernel's.
	BootID string
	// Machine tells the hardware of this server apart from all others; empty means what the
	// firmware and the network adapters say.
	Machine string
	// Container says whether this server runs in a container, whose boot ID is that
	// of its host; nil finds out.
	Container *bool
	// Node reports whether a node daemon is logged in on this machine, or has ended without a logout
	// since the boot; nil means that none runs here.
	Node func() bool
	// Seen returns the newest log position that a process on this machine has seen as a node since the boot; nil means none.
	Seen func() (term, index uint64)
	// Tune may change the replica's settings before it opens; may be nil.
	Tune func(*replica.Config)

	// hardware is what Machine stands for.
	hardware string
}

func (o *Options) check() error {
	switch {
	case o.Cluster == nil || o.Core == nil || o.Raft == nil:
		return fmt.Errorf("server: Cluster, Core and Raft are required")
	case o.Credentials == nil && !o.Insecure:
		return fmt.Errorf("no certificate: set tls_cert, tls_key and tls_ca, or development mode on loopback addresses")
	case o.Credentials != nil && o.Insecure:
		return fmt.Errorf("certificates and plain-text development mode are mutually exclusive")
	}
	return nil
}
