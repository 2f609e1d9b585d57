package master

import (
	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/master/expiry"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// SessionReport is what a session says with a heartbeat. It is not in the state: a new master learns it with the next
// heartbeats.
type SessionReport = expiry.SessionReport

// Trouble is a failing probe of a node, as the node reported it with its newest
// heartbeat.
type Trouble = expiry.Trouble

// Keepers are some of the processes that keep the locks of a finished program, and how many there are.
type Keepers = expiry.Keepers

// Keeper is a process on a node.
type Keeper = expiry.Keeper

// KernelStorage is what one kernel knows of the file system or array of a lockspace.
type KernelStorage = expiry.KernelStorage

// NodeWait is a wait that a node has reported with its newest heartbeat.
type NodeWait = expiry.NodeWait

// FailedConnection is a lock server to which a node cannot connect, as its newest heartbeat says.
type FailedConnection = expiry.FailedConnection

// SilentPeer is another member of a kernel lockspace that does not answer a node daemon, as its newest heartbeat
// says.
type SilentPeer = expiry.SilentPeer

// LoggedIn records the first sign of life of a new session.
func (t *term) LoggedIn(node string, session uint64) {
	t.Beats.Received(node, session, 0)
	t.doubt.NoteLogin()
}

// Number returns what the configuration says about the number of a node.
func (m *Master) Number(node string) member.Numbering {
	return tenure.NumberOf(m.cfg.Cluster(), node)
}

// LimitsOf returns the limits that a configuration sets.
func LimitsOf(c *ccs.Config) state.Limits {
	lock := &c.Lock
	return state.Limits{
		Locks: uint64(lock.MaxLocks), Resources: uint64(lock.MaxResources), Lockspaces: uint64(lock.MaxLockspaces),
		Sessions: uint64(lock.MaxSessions), InFlight: uint64(lock.MaxRequestsInFlight),
	}
}
