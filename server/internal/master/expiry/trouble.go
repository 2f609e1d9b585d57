package expiry

import (
	"maps"
	"slices"
	"sync"
	"time"

	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Trouble is a failing probe of a node, as the node reported it with its newest
// heartbeat.
type Trouble struct {
	// Probe is the name of the probe, Text its error.
	Probe, Text string
	// Since is when it began to fail, and Stops when the node stops its heartbeats
	// if that goes on, by this server's clock.
	Since, Stops time.Time
}

// SessionReport is what a session says with a heartbeat. It is not in the state: a new master learns it with the next
// heartbeats.
type SessionReport struct {
	Troubles []Trouble
	// Stopped are the programs of a node daemon that are stopped, by their sessions.
	Stopped []uint64
	// EndsJobs: it is a node daemon that obeys orders to end jobs. Ending are the programs for which it has recorded one.
	EndsJobs bool
	Ending   []uint64
	// Drains: it also obeys orders to drain its node. Drained: it starts no jobs.
	Drains, Drained bool
	// At is when the report has arrived, by this server's clock.
	At time.Time
	// Keepers are the processes that keep the locks of a node daemon's finished programs, by their sessions.
	Keepers map[uint64]Keepers
	// Silent are the other members of kernel lockspaces that do not answer a node daemon.
	Silent []SilentPeer
	// Uses says for what a machine uses lockspaces of its kernel, by lockspace.
	Uses map[string]string
	// OldGFS2: one of them is a GFS2 whose rename can crash the kernel.
	OldGFS2 bool
	// Storage has the journals and legs of those lockspaces.
	Storage map[string]KernelStorage
	// Unused is how many locks it keeps that no caller uses.
	Unused uint64
	// Waits are what the node waits for.
	Waits []NodeWait
	// Failed are the lock servers to which it cannot open a connection. Untested: it does not try.
	Failed   []FailedConnection
	Untested bool
}

// FailedConnection is a lock server to which a node's last two attempts to connect have failed.
type FailedConnection struct {
	// Text is the last error.
	Server, Text string
	// Since and Previous are when the first failure in a row began, and the last but one, by this server's clock.
	Since, Previous time.Time
}

// Keepers are some of the processes that keep the locks of a finished program, and how many there are.
type Keepers struct {
	Processes []Keeper
	Count     uint32
	// HoldUntilMs is the end of a minimum hold time, unix milliseconds; 0 for none.
	HoldUntilMs int64
	// Since is when this master first heard of any of them. Reported sets it.
	Since time.Time
}

// Keeper is a process on a node.
type Keeper struct {
	PID  uint32
	Name string
}

// NodeWait is a wait that a node has reported with its newest heartbeat.
type NodeWait struct {
	Kind            diagnosis.Kind
	Lockspace, Text string
	// Since is when it began, by this server's clock.
	Since time.Time
}

// sessionReports are the newest ones of all sessions.
type sessionReports struct {
	mu        sync.Mutex
	bySession map[uint64]SessionReport
	// causedSkip has the sessions that had a lock for which a run was skipped.
	causedSkip map[uint64]bool
}

func newSessionReports() *sessionReports {
	return &sessionReports{bySession: map[uint64]SessionReport{}, causedSkip: map[uint64]bool{}}
}

// replace records a report, and returns the one before.
func (x *sessionReports) replace(session uint64, now SessionReport) (before SessionReport) {
	x.mu.Lock()
	defer x.mu.Unlock()
	before = x.bySession[session]
	keepSince(now.Storage, before.Storage)
	for program, keepers := range now.Keepers {
		keepers.Since = time.Now()
		if old := before.Keepers[program]; old.Count > 0 {
			keepers.Since = old.Since
		}
		now.Keepers[program] = keepers
	}
	x.bySession[session] = now
	return before
}

// of returns what a session reported last.
func (x *sessionReports) of(session uint64) SessionReport {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.bySession[session]
}

// FailingProbes returns how many probes fail of each session that has any.
func (e *Expiry) FailingProbes() map[uint64]int {
	x := e.sessionReports
	x.mu.Lock()
	defer x.mu.Unlock()
	failing := map[uint64]int{}
	for session, report := range x.bySession {
		if len(report.Troubles) > 0 {
			failing[session] = len(report.Troubles)
		}
	}
	return failing
}

// UnusedLocks returns how many locks the nodes keep that no caller uses.
func (e *Expiry) UnusedLocks() (all uint64) {
	x := e.sessionReports
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, report := range x.bySession {
		all += report.Unused
	}
	return all
}

// keepSessions forgets the sessions that no longer exist.
func (x *sessionReports) keepSessions(exists func(session uint64) bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.bySession, func(session uint64, _ SessionReport) bool { return !exists(session) })
	maps.DeleteFunc(x.causedSkip, func(session uint64, _ bool) bool { return !exists(session) })
}

// NoteSkip records that a run was skipped because a session had its lock.
func (e *Expiry) NoteSkip(holder uint64) {
	x := e.sessionReports
	x.mu.Lock()
	defer x.mu.Unlock()
	x.causedSkip[holder] = true
}

// CausedSkip reports whether NoteSkip was called for a session.
func (e *Expiry) CausedSkip(holder uint64) bool {
	x := e.sessionReports
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.causedSkip[holder]
}

// Reported records what a session has said with its heartbeat. When a probe begins to fail and when it succeeds again is
// logged once.
func (e *Expiry) Reported(session uint64, now SessionReport) {
	before := e.sessionReports.replace(session, now)
	without := func(list, others []Trouble) []Trouble {
		return slices.DeleteFunc(slices.Clone(list), func(t Trouble) bool {
			return slices.ContainsFunc(others, func(o Trouble) bool { return o.Probe == t.Probe })
		})
	}
	began, ended := without(now.Troubles, before.Troubles), without(before.Troubles, now.Troubles)
	if len(began) == 0 && len(ended) == 0 {
		return
	}

	var x member.Session
	e.View(func(s *state.State) { x, _ = s.Members().Session(session) })
	log := e.Log.With("node", x.Node, "incarnation", x.Incarnation, "session", session, "process", x.Process)
	for _, p := range began {
		log.Warn("probe of a node fails", "probe", p.Probe, "dur", time.Since(p.Since), "stops_in", time.Until(p.Stops), "err", p.Text)
	}
	for _, p := range ended {
		log.Info("probe of a node succeeds again", "probe", p.Probe, "dur", time.Since(p.Since))
	}
}

// LastReport returns what a session reported last, for reading only.
func (e *Expiry) LastReport(session uint64) SessionReport { return e.sessionReports.of(session) }
