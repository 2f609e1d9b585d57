package master

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/master/fencing"
	"lock_gulmd/server/internal/master/pinning"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state/reason"
)

// Defaults of Config.
const (
	DefaultMaxBatch      = 64
	DefaultMaxInFlight   = 2
	DefaultMaxQueued     = 1 << 16
	DefaultCheckInterval = time.Second
	// maxCalls is how many commands of nodes and operators, without requests for
	// locks, are in flight at once. The log takes far more, so that there is always
	// room for the master's own commands.
	maxCalls = 512
	// termPause is the wait before a server that still leads begins its term again.
	termPause = 200 * time.Millisecond
	// takeoverWait is how long a stream of a node waits for the end of a takeover.
	takeoverWait = time.Second
	// settingsPeriod is how often a master looks whether its settings have changed.
	settingsPeriod = 500 * time.Millisecond
	// LocateWait is the upper bound of LocateHold.
	LocateWait = 500 * time.Millisecond
)

// LocateHold returns how long a server waits for a master before it answers a node that has lost its own. Nodes
// wait longer for the answer.
func LocateHold(c *ccs.Config) time.Duration {
	return min(LocateWait, timing.ForRetry(c.Expiry()).Hold)
}

// Config says what a Master works with. Fields without a default are required.
type Config struct {
	// Server is this server's name.
	Server string
	// Cluster returns the configuration that this server uses at present.
	Cluster func() *ccs.Config
	// FollowConfiguration returns when Cluster returns the newest configuration in the state. It is
	// called when the log is applied, before a term begins.
	FollowConfiguration func(context.Context)
	// Replica is the replicated log that drives Machine.
	Replica *replica.Replica
	Machine *machine.Machine
	// Hub is the Machine's observer.
	Hub *outbox.Hub
	// Fencer proves that nodes can no longer write.
	Fencer fence.Fencer
	// Report tells the present master, another server, the end of a fence attempt; may be nil.
	Report func(context.Context, Report) error
	// Rehearser tests fence devices without fencing; nil if they cannot be tested.
	Rehearser fence.Rehearser
	// BootID is the boot id of this machine. Container: this server runs in a container, and the
	// boot id is that of the host.
	// Hardware describes the machine; see member.SameMachine.
	BootID    string
	Container bool
	Hardware  string
	// MaxBatch is how many requests one log entry carries.
	MaxBatch int
	// MaxInFlight is in how many entries in flight a node may have requests.
	MaxInFlight int
	// MaxQueued is how many requests wait for an entry. While there are more, a stream
	// is not read until the earlier requests of its session are taken.
	MaxQueued int
	// CheckInterval is how often the master compares the states of the servers.
	CheckInterval time.Duration
	// Metrics get what the master counts; nil for none.
	Metrics *metrics.Metrics
	// Log may be nil.
	Log *slog.Logger
}

// Master runs the terms of one server. Use New and Run.
type Master struct {
	reader  tenure.Reader
	cfg     Config
	calls   chan struct{} // one element for each command of Do in flight
	serving atomic.Pointer[term]
	newest  atomic.Pointer[term] // also before it serves, and after its end; at first one that has ended
	reports fencing.Reports
	heeds   pinning.Heeds
	lasting *tenure.Lasting
	devices *fencing.Devices
	// served is when this server was master last, zero if it was not since it started. A term sets it before it is done.
	served time.Time

	// disagreement says why a new master does not serve yet, nil for no reason.
	disagreement atomic.Pointer[diagnosis.Disagreement]
	requests     requestCounts // only measure uses it
	// awaitElected and leads ask the replica.
	awaitElected func(ctx context.Context, since time.Time)
	leads        func() bool
}

// New returns a Master that does not serve yet.
func New(cfg Config) *Master {
	cfg.MaxBatch = cmp.Or(cfg.MaxBatch, DefaultMaxBatch)
	cfg.MaxInFlight = cmp.Or(cfg.MaxInFlight, DefaultMaxInFlight)
	cfg.MaxQueued = cmp.Or(cfg.MaxQueued, DefaultMaxQueued)
	cfg.CheckInterval = cmp.Or(cfg.CheckInterval, DefaultCheckInterval)
	if cfg.Metrics == nil {
		cfg.Metrics = metrics.New()
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	m := &Master{cfg: cfg, calls: make(chan struct{}, maxCalls), lasting: tenure.NewLasting()}
	m.reader = tenure.Reader{Source: parts{&m.cfg}}
	m.devices = fencing.NewDevices(m.reader, cfg.Fencer, cfg.Rehearser)
	m.awaitElected = func(ctx context.Context, since time.Time) { cfg.Replica.AwaitElected(ctx, since) }
	m.leads = func() bool { return cfg.Replica.Status().Leading }
	none := &term{done: make(chan struct{}), replaced: make(chan struct{})}
	close(none.done)
	m.newest.Store(none)
	return m
}

// Run serves whenever this server leads, until ctx ends. It returns after
// everything it started has ended.
func (m *Master) Run(ctx context.Context) {
	var reporting sync.WaitGroup
	defer reporting.Wait()
	reporting.Go(func() { m.reports.DeliverAll(ctx, m.deliver) })

	m.cfg.Replica.WatchNodes(m.missesNodes)

	var t *term
	ended := func() <-chan struct{} {
		if t == nil {
			return nil
		}
		return t.done
	}
	for {
		select {
		case <-ctx.Done():
			m.endTerm(t)
			return
		case <-time.After(timing.PollPause(settingsPeriod)):
			// Nodes and servers judge each other by some settings, so these change between two
			// terms only: then all nodes get a new grace period.
			if m.Serving() && t.Settings != tenure.SettingsOf(m.cfg.Cluster()) {
				t.Log.Info("configuration changed, the term begins again")
				number := t.Number
				m.endTerm(t)
				t = m.beginTerm(ctx, number)
			}

		case l := <-m.cfg.Replica.Leadership():
			m.endTerm(t)
			t = nil
			if l.Leading {
				t = m.beginTerm(ctx, l.Term)
			}

		case <-ended():
			number := t.Number
			m.endTerm(t)
			t = nil
			if s := m.cfg.Replica.Status(); s.Leading && s.Term == number {
				t = m.beginTerm(ctx, number)
			}
		}
	}
}

func (m *Master) missesNodes() bool {
	t := m.serving.Load()
	return t != nil && t.expiry.MissesNodes()
}

// endTerm stops a term, if there is one, and waits until all its goroutines have ended.
func (m *Master) endTerm(t *term) {
	if t == nil {
		return
	}
	if m.serving.CompareAndSwap(t, nil) {
		m.cfg.Log.Info("no longer master", "server", m.cfg.Server, "term", t.Number)
	}
	t.cancel()
	m.cfg.Hub.CloseAll(gulmerr.NotMaster("", ""))
	<-t.done
}

// Serving reports whether this server is the master, its takeover done.
func (m *Master) Serving() bool { return m.serving.Load() != nil }

// AwaitTakeover waits until there is a master that has given a sign of life after the given time, and until
// this server serves if it is the one, so that nodes need not come again. It returns when ctx ends or
// takeoverWait is over, too.
func (m *Master) AwaitTakeover(ctx context.Context, since time.Time) {
	ctx, cancel := context.WithTimeout(ctx, takeoverWait)
	defer cancel()
	m.awaitElected(ctx, since)
	t := m.newest.Load()
	if t.hasEnded() && m.leads() {
		select {
		case <-t.replaced:
			t = m.newest.Load()
		case <-ctx.Done():
			return
		}
	}
	select {
	case <-t.taken:
	case <-t.done:
	case <-ctx.Done():
	}
}

// Disagreement says which servers' states differ and who must answer, if this server
// therefore does not serve yet; otherwise nil.
func (m *Master) Disagreement() *diagnosis.Disagreement { return m.disagreement.Load() }

// Role is the part that a server plays at the moment.
type Role int

// The roles, as in gulm.v1.ServerRole.
const (
	Pending Role = iota
	Arbitrating
	Standby
	Serving
)

// roleNames are the words for people.
var roleNames = [...]string{"pending", "arbitrating", "standby", "master"}

// String returns the word for people.
func (r Role) String() string { return roleNames[r] }

// Role derives the server's role from the log's status.
func (m *Master) Role(s replica.Status) Role { return RoleOf(m.Current(), s) }

// RoleOf returns the role of a server whose Current returned t. A standby can take over at once.
func RoleOf(t *Term, s replica.Status) Role {
	switch {
	case t != nil:
		return Serving
	case s.Arbitrating():
		return Arbitrating
	case s.Leader != "" && !s.Replaying && s.HasVote():
		return Standby
	default:
		return Pending
	}
}

// Refused returns the error of a command that the state refused, nil if it was
// not.
func Refused(r reason.Reason, format string, args ...any) error {
	return tenure.Refused(r, format, args...)
}
