package succession

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/roster"
)

// Config has those settings of replica.Config that succession needs, under the same names.
type Config struct {
	Server string
	Log    *slog.Logger
	// Others returns the other configured servers, and Configured reports whether a server is configured.
	Others     func() []roster.Peer
	Configured func(server string) bool

	HeartbeatTimeout, ElectionTimeout, LeaderLease, TransferContact time.Duration

	Expiry          func() time.Duration
	Node            func() bool                                    // may be nil
	ProbeClientPort func(ctx context.Context, server string) error // may be nil

	// NoStallWatch lets a test keep a leader whose write has stalled.
	NoStallWatch bool
}

// Links are the connections to the other servers.
type Links interface {
	// Dial returns a new connection that has passed the hello.
	Dial(server raft.ServerAddress, timeout time.Duration) (net.Conn, error)
	// IsConnected reports whether a server has a connection to this one.
	IsConnected(server string) bool
	// HasEnded reports whether a server's process is known to have ended.
	HasEnded(server string) bool
	// StartOf returns the number of the start that a server has shown last.
	StartOf(server string) uint64
}

// Local is all that succession sees of its own server. It keeps no state of its own.
type Local struct {
	Config
	Standing *election.Standing
	Guard    *guard.Guard
	Writes   *WriteTimer

	// These four are built with callbacks into this package. So they are set after New, but before Guard.Running.
	Links     Links
	Transport *election.Transport
	Pace      *election.Pace
	Raft      *raft.Raft

	// HasFailed reports whether this server has ended its part in the cluster.
	HasFailed func() bool
	// LastContact returns when this follower last heard its leader, the zero time if it never has.
	LastContact func() time.Time
	// PeerStatus returns the servers of the log's configuration.
	PeerStatus func(Leadership) []PeerStatus
	// HasCaughtUp reports whether a machine that has applied the log up to an index is about as far as this one.
	HasCaughtUp func(applied uint64) bool
	// CallRaft waits for the result of a call, or the end of ctx.
	CallRaft func(ctx context.Context, call func() raft.Future) error
	// BeginOperation returns false if the replica is closing. Otherwise that waits for EndOperation, so Go may be called meanwhile.
	BeginOperation func() bool
	EndOperation   func()
	// Notify is raft's channel for changes of leadership.
	Notify chan<- bool
	// Stop is closed when the replica begins to close, which waits for all that Go has started.
	Stop <-chan struct{}
	Go   func(func())
}

// Leadership says whether this server leads. When Term grows between two values
// that both say Leading, leadership was lost and won again in between.
type Leadership struct {
	Leading bool
	Term    uint64
}

// LeadershipNow reads state and term as of one moment: while a server leads, its
// term does not change.
func (lo *Local) LeadershipNow() Leadership {
	for {
		term := lo.Raft.CurrentTerm()
		leading := lo.Raft.State() == raft.Leader
		if lo.Raft.CurrentTerm() == term {
			return Leadership{leading && !lo.HasFailed() && !lo.Transport.HasResigned(term), term}
		}
	}
}

// Sighting is what a follower knows of its leader at one moment.
type Sighting struct {
	Leader string // "" if this server leads, stands for election or knows no leader
	Term   uint64
	Heard  time.Time // newest message of the leader that was answered
}

// SightLeader returns what this server knows of its leader now.
func (lo *Local) SightLeader() Sighting {
	_, leader := lo.Raft.LeaderWithID()
	s := Sighting{Term: lo.Raft.CurrentTerm(), Heard: lo.LastContact()}
	if lo.Raft.State() == raft.Follower {
		s.Leader = string(leader)
	}
	return s
}

// Latency is how slow a server has been for the last few seconds. A zero value is unknown.
type Latency struct {
	// Disk is the duration of a synced write in its data directory.
	Disk time.Duration
	// Network is the round trip from the leader. It is zero for the leader itself.
	Network time.Duration
}

// Latencies returns, by name, the latency of this server and, if it leads, of the others that answer it.
func (lo *Local) Latencies() map[string]Latency {
	all := map[string]Latency{lo.Server: {Disk: lo.Pace.Sync()}}
	l := lo.LeadershipNow()
	if !l.Leading {
		return all
	}
	for _, p := range lo.Others() {
		if c, known := lo.Transport.Contact(p.Name, l.Term); known && time.Since(c.When) < lo.Pace.Expiry() {
			all[p.Name] = Latency{Disk: c.Sync, Network: lo.Transport.RoundTrip(p.Name)}
		}
	}
	return all
}

// roundTrip returns the round trip to expect of a server. Only the leader's own measurements are recent.
func (lo *Local) roundTrip(server string) time.Duration {
	if lo.LeadershipNow().Leading {
		return lo.Transport.RoundTrip(server)
	}
	return lo.Pace.RoundTrips(1)
}

// Election is the length of one election, at least; up to twice as long.
func (lo *Local) Election() time.Duration {
	return max(lo.ElectionTimeout, lo.Pace.Allowed()) + lo.Pace.RoundTrips(election.FirstRequest)
}

// IsAbandonedCandidate reports whether this server stands for election and hears no leader. raft names a leader for a candidate that
// has stood at once and lost, and does not forget it while further elections fail; watchLeader does not look at that one.
func (lo *Local) IsAbandonedCandidate(state raft.RaftState) bool {
	return state == raft.Candidate && time.Since(lo.Raft.LastContact()) > lo.Pace.Allowed()
}

// sleep waits for d, and reports false if the replica is closed meanwhile.
func (lo *Local) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-lo.Stop:
		return false
	}
}
