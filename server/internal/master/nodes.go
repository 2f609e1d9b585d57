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

// Forwarded records that a session has a new stream, which a lock server forwards to this one, "" if it comes directly.
func (m *Master) Forwarded(session uint64, server string) {
	if t := m.serving.Load(); t != nil {
		t.Beats.SetForwarder(session, server)
	}
}

// ForwardedBy returns the lock server that forwards the stream of an attached session, "" for none.
func (m *Master) ForwardedBy(session uint64) string {
	t := m.serving.Load()
	if t == nil {
		return ""
	}
	return t.Beats.Forwarder(session)
}

// LoggedIn records the first sign of life of a new session.
func (m *Master) LoggedIn(node string, session uint64) {
	if t := m.serving.Load(); t != nil {
		t.Beats.Received(node, session, 0)
		t.doubt.NoteLogin()
	}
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

// FailingProbes returns how many probes fail of each session that has any; nothing if this server does not
// serve.
func (m *Master) FailingProbes() map[uint64]int {
	t := m.serving.Load()
	if t == nil {
		return nil
	}
	return t.expiry.FailingProbes()
}

// UnusedLocks returns how many locks the nodes keep that no caller uses; 0 if this server does not serve.
func (m *Master) UnusedLocks() (all uint64) {
	t := m.serving.Load()
	if t == nil {
		return 0
	}
	return t.expiry.UnusedLocks()
}

// Reported records what a session has said with its heartbeat. When a probe begins to fail and when it succeeds again is
// logged once.
func (m *Master) Reported(session uint64, now SessionReport) {
	if t := m.serving.Load(); t != nil {
		t.expiry.Reported(session, now)
	}
}

// LastReport returns what a session reported last, for reading only; nothing if this server does not serve.
func (m *Master) LastReport(session uint64) SessionReport {
	if t := m.serving.Load(); t != nil {
		return t.expiry.LastReport(session)
	}
	return SessionReport{}
}

// NoteSkip records that a run was skipped because a session had its lock. That is forgotten with the session, or with the term.
func (m *Master) NoteSkip(holder uint64) {
	if t := m.serving.Load(); t != nil {
		t.expiry.NoteSkip(holder)
	}
}

// CausedSkip reports whether NoteSkip was called for a session.
func (m *Master) CausedSkip(holder uint64) bool {
	t := m.serving.Load()
	return t != nil && t.expiry.CausedSkip(holder)
}
