package server

import (
	"crypto/tls"
	"io"
	"net"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/rpc"
	"lock_gulmd/server/internal/state"
)

// This file has all that lock_gulmd and gulm_tool need from the server's internals.

// RaftConfig is what Options.Tune changes.
type RaftConfig = replica.Config

// The log stores and default timeouts of a RaftConfig.
const (
	LogStoreWAL             = replica.LogStoreWAL
	LogStoreBolt            = replica.LogStoreBolt
	DefaultHeartbeatTimeout = replica.DefaultHeartbeatTimeout
	DefaultElectionTimeout  = replica.DefaultElectionTimeout
	DefaultLeaderLease      = replica.DefaultLeaderLease
)

var (
	// ErrLocked means that another process has the data directory.
	ErrLocked = replica.ErrLocked
	// ErrRecovered ends a server that has to start again from a recovered state.
	ErrRecovered = replica.ErrRecovered
	// ErrRemoved ends a server that was removed from the cluster.
	ErrRemoved = replica.ErrRemoved
)

// RaftOverTCP returns a value for Options.Raft.
func RaftOverTCP(l net.Listener, listening, dialing *tls.Config) replica.StreamLayer {
	return replica.OverTCP(l, listening, dialing)
}

// NewestLevel is the highest level that this release supports.
const NewestLevel = codec.Newest

// Backup is the replicated state in a backup.
type Backup = state.State

// Configuration is a version of the configuration in a Backup.
type Configuration = state.Configuration

// LoadBackup reads a backup.
func LoadBackup(r io.Reader) (*Backup, error) { return machine.Load(r) }

// DefaultTimeouts returns the time limits of a server with this configuration, default settings and an empty fence ledger.
func DefaultTimeouts(c *ccs.Config) *gulmv1.TimeoutsReply { return rpc.TimeoutsOf(c, 0, 0) }
