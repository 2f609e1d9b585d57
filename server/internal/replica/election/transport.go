package election

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

// connPool is how many idle connections are kept per peer: one each for
// heartbeats, entries and votes.
const connPool = 3

// CommitPoll is how often it is checked whether entries that a doubtful server holds are
// committed.
const CommitPoll = 2 * time.Millisecond

// returnPoll is how often it is checked whether a follower answers again.
const returnPoll = 50 * time.Millisecond

// Transport is raft's network transport without its heartbeat fast path, and
// with a record of what each follower has answered. It keeps the acknowledgements
// and votes of doubtful servers out of raft's majorities.
type Transport struct {
	*raft.NetworkTransport
	cfg      Config
	standing *Standing
	relay    *relay
	ballots  *ballots
	ahead    ahead
	followers
	latencies  latencies
	roundTrips roundTrips
	heartbeats heartbeats
	// standsFrom is zero unless this server's last start ended as a candidate, or as a leader without an entry. It may be unable
	// to lead, and would win again after each restart, so it leaves the election to the others until then.
	standsFrom time.Time
	// snapshots is the number of those that are being sent, and installed counts those that have succeeded.
	snapshots atomic.Int32
	installed atomic.Uint64
	// resigned is the newest term that this server has given up while raft, which waits for the disk, still leads it;
	// nil if there was none.
	resigned atomic.Pointer[Resignation]

	raft atomic.Pointer[raft.Raft] // nil while it starts
	wake chan struct{}             // a doubtful server may have caught up
	stop chan struct{}
	once sync.Once
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

// names stand for the servers' addresses. Logs of earlier versions have addresses of the network
// instead, which are not used.
type names struct{}

// ServerAddr implements raft.ServerAddressProvider.
func (names) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// NewTransport returns a transport over s. lost and promise are as in relay.
func NewTransport(cfg Config, s raft.StreamLayer, st *Standing, rl hclog.Logger, lost func() []byte, promise func(string) bool) *Transport {
	t := &Transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			ServerAddressProvider: names{},
			Logger:                rl,
			Stream:                s,
			MaxPool:               connPool,
			// One request at a time to each follower: with pipelining a leader was
			// seen to stop feeding one follower (raft issue 612), the gain is within
			// noise, and this way every answer passes through AppendEntries below.
			MaxRPCsInFlight: 1,
			Timeout:         cfg.RPCTimeout,
		}),
		cfg:      cfg,
		standing: st,
		wake:     make(chan struct{}, 1),
		stop:     make(chan struct{}),
	}

	if st.stoodInVain(cfg.Server) {
		t.standsFrom = time.Now().Add(headStart * cfg.ElectionTimeout)
	}
	t.ahead.send, t.ahead.crew = t.append, newCrew(t.stop)
	t.ahead.committed = func() uint64 {
		if r := t.raft.Load(); r != nil {
			return r.CommitIndex()
		}
		return 0
	}
	t.ballots = newBallots(cfg, st, func() int {
		_, voters := t.Others()
		return voters
	})
	t.relay = &relay{
		cfg: cfg, standing: st, from: t.NetworkTransport.Consumer(), to: make(chan raft.RPC), stop: t.stop,
		voter: t.anyVoter, lost: lost, promise: promise, crew: newCrew(t.stop), pace: t.Pace(),
	}
	return t
}

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.relay.to }

// Close implements raft.WithClose.
func (t *Transport) Close() error {
	t.once.Do(func() { close(t.stop) })
	err := t.NetworkTransport.Close()
	t.ahead.close()
	t.heartbeats.sending.Wait()
	return err
}

// Forget drops what is known of a follower that gets a new disk.
func (t *Transport) Forget(name string) {
	t.followers.forget(name)
	t.ahead.forget(raft.ServerID(name))
}

// SetHeartbeatHandler does nothing. With the handler, a heartbeat of a newer
// term raises the term on the connection's goroutine while the deposed leader's
// loop may still write a command, which then carries the new leader's term and
// passes for its entry: the servers' machines then differ (raft issue 695).
func (t *Transport) SetHeartbeatHandler(h func(raft.RPC)) {
	if !t.cfg.FastPath {
		return
	}
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.relay.serve(rpc, func(rpc raft.RPC) raft.RPCResponse {
			answer := make(chan raft.RPCResponse, 1)
			rpc.RespChan = answer
			h(rpc)
			return <-answer
		})
	})
}

// anyVoter returns the name of a server that has a vote, as far as this one knows.
func (t *Transport) anyVoter() []byte {
	if others, _ := t.Others(); len(others) > 0 {
		return []byte(others[0].Name)
	}
	return []byte(t.cfg.Server)
}

// withoutOldConnections repeats a request while it fails for connections to an earlier start of the
// server: raft keeps up to connPool of them, learns at their next use that they have ended, and repeats no
// vote.
func withoutOldConnections(request func() error) (err error) {
	for range connPool + 1 {
		if err = request(); !ConnectionEnded(err) {
			break
		}
	}
	return err
}

// idempotent is withoutOldConnections for a request that may arrive twice. It is also repeated if its connection is reset or
// given up while it waits for the reply. That is not for TimeoutNow: a second one would depose the server that the first has elected.
func idempotent(request func() error) error {
	return withoutOldConnections(func() error {
		err := request()
		// raft's msgpack codec wraps the errors of reads, except EOF, in a type without Unwrap.
		var codec interface{ Cause() error }
		if errors.As(err, &codec) && ConnectionEnded(codec.Cause()) {
			return codec.Cause()
		}
		return err
	})
}

// ConnectionEnded reports whether the other end of a connection had closed it before it answered.
func ConnectionEnded(err error) bool {
	for _, e := range []error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, net.ErrClosed, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

func (t *Transport) beforeSend(id raft.ServerID, rpc any) error {
	// A server with a full disk must not collect promises, nor keep an election in doubt waiting for it.
	_, asks := rpc.(*raft.RequestPreVoteRequest)
	if asks && t.standing.Room.Space().Full() {
		return guard.ErrDiskFull
	}
	if asks && t.givesWay() {
		return errGivesWay
	}
	if t.cfg.Send == nil {
		return nil
	}
	return t.cfg.Send(string(id), rpc)
}

// Others returns the voters beside this server, and the number of all voters. Before
// raft has started there are none.
func (t *Transport) Others() (others []Peer, voters int) {
	r := t.raft.Load()
	if r == nil {
		return nil, 0
	}
	for _, srv := range r.GetConfiguration().Configuration().Servers {
		if srv.Suffrage != raft.Voter {
			continue
		}
		voters++
		if string(srv.ID) != t.cfg.Server {
			others = append(others, Peer{Name: string(srv.ID)})
		}
	}
	return others, voters
}

// AppendEntries implements raft.Transport. Success means to raft that the follower counts
// for a majority, so the success of a doubtful follower is held back until the entries
// are committed without it. Then the follower is fed, and the answer changes nothing.
func (t *Transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (err error) {
	if isHeartbeat(args) {
		return t.heartbeat(id, target, args, resp)
	}
	defer func() {
		if err != nil {
			t.awaitReturn(id, args.Term)
		}
	}()
	if err := t.greet(id, target, args); err != nil {
		return err
	}

	if err := t.ahead.append(id, target, args, resp); err != nil {
		return err
	}
	// raft steps down for a newer term, but takes it only from an answer that arrives during an election. A server that is far
	// ahead, and is distant or has no vote, would depose each later leader too.
	if resp.Term > args.Term+1 {
		go t.RaiseTerm(resp.Term) // raft waits for this call when it stops
	}
	if c, ok := t.Contact(string(id), args.Term); !ok || c.Counts || resp.Term > args.Term {
		return nil
	}
	return t.holdBack(id, args, resp)
}

// greet returns when a follower has shown its log in this term, which it must do before it takes anything, or is in a newer term.
func (t *Transport) greet(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest) error {
	greeted := func() bool { c, ok := t.Contact(string(id), args.Term); return ok && c.Greeted }
	for !greeted() {
		var resp raft.AppendEntriesResponse
		if err := t.append(id, target, &raft.AppendEntriesRequest{RPCHeader: args.RPCHeader, Term: args.Term}, &resp); err != nil {
			return err
		}
		if _, current := t.Contact(string(id), args.Term); greeted() || !current || resp.Term > args.Term {
			break
		}
		select {
		case <-time.After(returnPoll): // its disk is stalled
		case <-t.stop:
			return raft.ErrTransportShutdown
		}
	}
	return nil
}

// awaitReturn holds the failure of a request back until the follower answers a heartbeat, or is no longer this leader's
// follower. raft doubles its pause with each failure, up to 10 s, and would not feed a server that is back until then.
func (t *Transport) awaitReturn(id raft.ServerID, term uint64) {
	for failed := time.Now(); ; {
		r := t.raft.Load()
		if t.isWorthAsking(id, term, failed) || r == nil || r.State() != raft.Leader || r.CurrentTerm() != term {
			return
		}
		if !slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id }) {
			return
		}
		select {
		case <-time.After(returnPoll):
		case <-t.stop:
			return
		}
	}
}

// append sends one request with its note and records the answer.
func (t *Transport) append(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.beforeSend(id, args); err != nil {
		return err
	}

	if t.HasResigned(args.Term) {
		return raft.ErrNotLeader // its heartbeats would keep the others from an election if the successor fails
	}
	t.enter(args.Term)
	roundTrip := max(t.Pace().RoundTrips(1), t.RoundTrip(string(id)))
	noted := *args
	noted.RPCHeader = withNote(args.RPCHeader, requestNote{Trusted: t.caughtUp(id, args.Term), RoundTrip: roundTrip, Sync: t.slowestSync(t.Pace().Expiry())}.encode())
	begun := time.Now()
	end := func(bool) {}
	if len(args.Entries) > 0 {
		end = t.latencies.begin(id)
	}
	err := idempotent(func() error { return t.NetworkTransport.AppendEntries(id, target, &noted, resp) })
	end(err == nil && resp.Success)
	if err != nil {
		return err
	}

	n, err := takeAnswerNote(&resp.RPCHeader)
	if err != nil {
		return err
	}
	if isHeartbeat(args) {
		t.noteRoundTrip(string(id), begun)
	}
	if err := t.record(id, args, resp, n, begun); err != nil {
		return err
	}
	if t.standing.Room.SetPeer(string(id), n.Space); n.Space.Full() && t.leaseLost(args.Term) {
		return guard.ErrDiskFull // raft's lease must end: this leader can commit nothing
	}
	if n.Counts && resp.Term == args.Term {
		t.standing.confirm()
	}
	if !n.Trusted || !t.standing.Trusted() {
		t.wakeTrust()
	}
	return nil
}

// wakeTrust lets the replica look whether doubtful servers have caught up.
func (t *Transport) wakeTrust() {
	timing.WakeUp(t.wake)
}

// caughtUp returns the start ID of a doubtful follower that has all that its earlier starts may have helped to
// commit, so that it can be declared trusted, or zeros.
func (t *Transport) caughtUp(id raft.ServerID, term uint64) storage.StartID {
	c, ok := t.Contact(string(id), term)
	r := t.raft.Load()
	if !ok || c.Trusted || r == nil || !t.IsSettled(term) {
		return storage.StartID{}
	}
	// No newer master may have committed anything since the follower was started.
	others, voters := t.Others()
	if voters-len(others)+t.AskedSince(others, term, c.first) <= voters/2 {
		return storage.StartID{}
	}
	if !t.hasReached(id, term, c.start, r.CommitIndex()) {
		return storage.StartID{}
	}
	return c.startID
}

// InstallSnapshot implements raft.Transport. All that a snapshot holds is committed.
func (t *Transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	noted := *args
	noted.RPCHeader = withNote(args.RPCHeader, requestNote{}.encode())
	end := t.latencies.begin(id)
	t.snapshots.Add(1)
	err := t.NetworkTransport.InstallSnapshot(id, target, &noted, resp, data)
	if err == nil && resp.Success {
		t.installed.Add(1)
	}
	t.snapshots.Add(-1)
	end(false) // its duration says little about the disk
	if err != nil {
		t.awaitReturn(id, args.Term)
		return err
	}
	_, err = takeAnswerNote(&resp.RPCHeader)
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	others, voters := t.Others()
	b := t.ballots.preVote(args, others, voters)
	err := t.askPreVote(id, target, args, electNormal, resp)
	resp.Granted, err = t.collect(b, id, &resp.RPCHeader, resp.Granted, err)
	if jump := b.takeJump(); jump > 0 {
		go t.relay.raiseTerm(jump, args.RPCHeader) // raft waits for this call when it stops
	}
	return err
}

// Promises asks a server for its vote in the election that this one is about to begin.
func (t *Transport) Promises(id raft.ServerID, args *raft.RequestPreVoteRequest) bool {
	var resp raft.RequestPreVoteResponse
	if t.standing.isStalled() || t.askPreVote(id, raft.ServerAddress(id), args, electNow, &resp) != nil {
		return false
	}
	n, err := takeAnswerNote(&resp.RPCHeader)
	t.Pace().raiseVoterSync(n.Sync)
	return err == nil && resp.Granted && n.Trusted && !n.Stalled
}

func (t *Transport) askPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, kind electionKind, resp *raft.RequestPreVoteResponse) error {
	if err := t.beforeSend(id, args); err != nil {
		return err
	}
	noted := *args
	noted.RPCHeader = withNote(args.RPCHeader, requestNote{Kind: kind}.encode())
	began := time.Now()
	err := idempotent(func() error { return t.NetworkTransport.RequestPreVote(id, target, &noted, resp) })
	if err == nil {
		t.noteRoundTrip(string(id), began)
	}
	return err
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	others, voters := t.Others()
	b := t.ballots.vote(args, others, voters)
	err := t.beforeSend(id, args)
	if err == nil {
		noted := *args
		noted.RPCHeader = withNote(args.RPCHeader, requestNote{Kind: b.plan.kind}.encode())
		end := t.latencies.begin(id)
		err = idempotent(func() error { return t.NetworkTransport.RequestVote(id, target, &noted, resp) })
		end(err == nil && resp.Granted)
	}
	resp.Granted, err = t.collect(b, id, &resp.RPCHeader, resp.Granted, err)
	return err
}

// collect gives a server's answer to its ballot and returns what raft may count.
func (t *Transport) collect(b *ballot, id raft.ServerID, h *raft.RPCHeader, granted bool, err error) (bool, error) {
	var n answerNote
	if err == nil {
		if n, err = takeAnswerNote(h); err == nil {
			t.standing.Room.SetPeer(string(id), n.Space)
			t.Pace().raiseVoterSync(n.Sync)
		}
	}
	if err != nil || n.Space.Full() {
		b.miss(string(id))
		return false, err
	}
	return b.answer(string(id), n, granted, t.stop), nil
}

// TimeoutNow implements raft.Transport.
func (t *Transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if err := t.beforeSend(id, args); err != nil {
		return err
	}
	noted := *args
	noted.RPCHeader = withNote(args.RPCHeader, requestNote{}.encode())
	return withoutOldConnections(func() error { return t.NetworkTransport.TimeoutNow(id, target, &noted, resp) })
}
