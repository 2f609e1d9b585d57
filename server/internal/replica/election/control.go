package election

import (
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// Config has the settings of a transport. Those without a comment are described in replica.Config.
type Config struct {
	Server string
	Log    *slog.Logger

	HeartbeatTimeout, ElectionTimeout, LeaderLease, RPCTimeout time.Duration

	Expiry       func() time.Duration
	DoubtCommand func(term uint64, absent []string) []byte
	Digest       func() (index, digest uint64)
	Node         func() bool
	Seen         func() (term, index uint64)
	Boot         func() Boot
	Reach        func() ReachReport // for the answers to the leader; may be nil
	Closer       func() bool        // the same

	FastPath bool                           // for tests: use raft's heartbeat handler
	Send     func(to string, rpc any) error // for tests: called before each request to a peer; an error drops it
}

// Peer is another server with a vote.
type Peer struct{ Name string }

// Attach gives the transport the raft instance that uses it, once that has started.
func (t *Transport) Attach(r *raft.Raft) { t.raft.Store(r) }

// Raft returns the attached instance, nil while it starts.
func (t *Transport) Raft() *raft.Raft { return t.raft.Load() }

// Serve passes incoming requests to ask until the transport is closed. probe makes one synced write.
func (t *Transport) Serve(ask, probe func(raft.RPC) raft.RPCResponse) {
	t.relay.probe = probe
	go t.relay.run(ask)
}

// Ask lets this server's raft answer a request.
func (t *Transport) Ask(rpc raft.RPC) raft.RPCResponse { return t.relay.ask(rpc) }

// RaiseTerm makes raft continue in a term. Nothing happens while this server has a leader that is not lost.
func (t *Transport) RaiseTerm(term uint64) { t.relay.raiseTerm(term, t.Header()) }

// Committed returns the leader's commit index, as far as this follower has heard of it.
func (t *Transport) Committed() uint64 { return t.relay.committed.Load() }

// Canvassed returns when a server last asked this one for a pre-vote, zero if it never has.
func (t *Transport) Canvassed(server string) time.Time {
	stored, _ := t.relay.canvassed.Load(server)
	at, _ := stored.(time.Time)
	return at
}

// Awaited returns the servers that the last election had to wait for, and until when.
func (t *Transport) Awaited() ([]string, time.Time) { return t.ballots.waiting() }

// BeginTerm replaces the no-op of a term that this server has won in doubt.
func (t *Transport) BeginTerm(l *raft.Log) { t.ballots.begin(l) }

// SendAhead sends entries to the followers while the leader writes them.
func (t *Transport) SendAhead(logs []*raft.Log) { t.ahead.write(logs) }

// IsSendingAhead reports whether entries of SendAhead are still in flight.
func (t *Transport) IsSendingAhead() bool { return t.ahead.isBusy() }

// Pace returns how long this server waits for others.
func (t *Transport) Pace() *Pace { return t.ballots.pace }

// Latency returns how long a server is expected to take for its next write.
func (t *Transport) Latency(server string) time.Duration { return t.latencies.of(server) }

// CaughtUp receives a value when a doubtful server may have caught up.
func (t *Transport) CaughtUp() <-chan struct{} { return t.wake }

// Done is closed when the transport is.
func (t *Transport) Done() <-chan struct{} { return t.stop }

// Resign stops this server's heartbeats in a term, in favour of successor.
func (t *Transport) Resign(term uint64, successor string) {
	t.resigned.Store(&Resignation{term, successor, time.Now()})
}

// Resigned returns the newest resignation, nil if there was none.
func (t *Transport) Resigned() *Resignation { return t.resigned.Load() }

// Resignation is a term that this server has given up while raft, which waits for the disk, still leads it.
type Resignation struct {
	Term      uint64
	Successor string
	At        time.Time
}

// HasResigned reports whether this server has given up the leadership of a term.
func (t *Transport) HasResigned(term uint64) bool {
	x := t.resigned.Load()
	return x != nil && x.Term == term
}

// ProbeDisk reports whether a follower has answered a probe. A quick answer does not lower the known latency, since an older
// version makes no write.
func (t *Transport) ProbeDisk(id raft.ServerID, term uint64, known time.Duration) bool {
	request := &raft.AppendEntriesRequest{RPCHeader: withNote(t.Header(), requestNote{Probe: true}.encode()), Term: term}
	if t.beforeSend(id, request) != nil {
		return false
	}
	began, end := time.Now(), t.latencies.begin(id)
	var resp raft.AppendEntriesResponse
	err := t.NetworkTransport.AppendEntries(id, raft.ServerAddress(id), request, &resp)
	end(err == nil && time.Since(began) > known)
	return err == nil && resp.Success
}

// Header returns the header of this server's own requests.
func (t *Transport) Header() raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.cfg.Server), Addr: t.EncodePeer(raft.ServerID(t.cfg.Server), t.LocalAddr()),
	}
}
