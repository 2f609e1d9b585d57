package election

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// errDoubtful refuses mastership.
var errDoubtful = errors.New("this server's disk may have forgotten entries, it cannot lead yet")

// relay stands between the connections and raft. It takes the notes off the requests,
// decides what a doubtful server must refuse, and adds a note to each answer.
type relay struct {
	cfg      Config
	standing *Standing
	pace     *Pace
	from     <-chan raft.RPC
	to       chan raft.RPC
	stop     chan struct{} // closed when the transport is
	crew     *crew
	voter    func() []byte // any server that has a vote, as far as this one knows
	// lost returns this follower's leader if it is lost, nil otherwise.
	lost func() []byte
	// promise keeps the next vote for a candidate, and reports false if another one has it.
	promise func(candidate string) bool
	// probe makes one synced write. It is set before run.
	probe func(raft.RPC) raft.RPCResponse
	// committed is what the leader has committed, as far as this server has heard.
	committed atomic.Uint64
	// canvassed has, by name, when each server last asked for a pre-vote.
	canvassed sync.Map
}

// run hands on what comes in, until the transport is closed. Each connection has one request under way, so those of
// one connection stay in order.
func (y *relay) run(ask func(raft.RPC) raft.RPCResponse) {
	for {
		select {
		case rpc := <-y.from:
			y.crew.run(func() { y.serve(rpc, ask) })
		case <-y.stop:
			return
		}
	}
}

// ask lets raft answer a request.
func (y *relay) ask(rpc raft.RPC) raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	rpc.RespChan = answer
	select {
	case y.to <- rpc:
	case <-y.stop:
		return raft.RPCResponse{Error: raft.ErrTransportShutdown}
	}
	select {
	case a := <-answer:
		return a
	case <-y.stop:
		return raft.RPCResponse{Error: raft.ErrTransportShutdown}
	}
}

// serve answers one request with the help of raft, which ask reaches.
func (y *relay) serve(rpc raft.RPC, ask func(raft.RPC) raft.RPCResponse) {
	answer := y.answer(rpc, ask)
	rpc.RespChan <- answer
}

// answer takes the candidate's name off requests for votes: raft refuses one that this server does not
// know as a voter, although this server may have been away when the candidate got its vote. Who has
// a vote is the candidate's knowledge, and its log must be as complete as that of each voter.
func (y *relay) answer(rpc raft.RPC, ask func(raft.RPC) raft.RPCResponse) raft.RPCResponse {
	h := header(rpc.Command)
	if h == nil {
		return ask(rpc)
	}
	note, err := takeRequestNote(h)
	if err != nil {
		return raft.RPCResponse{Error: err}
	}

	if y.standing.Newcomer.Load() && isOfElection(rpc.Command) {
		return raft.RPCResponse{Error: errNewcomer}
	}

	switch cmd := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		y.standing.noteCommitted(cmd.LeaderCommitIndex)
		if note.Probe {
			if a := y.probe(rpc); a.Error != nil {
				return a
			}
		} else {
			y.pace.setRoundTrip(note.RoundTrip)
			y.pace.setVoterSync(note.Sync)
		}
		a := ask(rpc)
		if r, ok := a.Response.(*raft.AppendEntriesResponse); ok {
			if r.Success {
				y.committed.Store(max(y.committed.Load(), cmd.LeaderCommitIndex))
			}
			y.acknowledge(&r.RPCHeader, r.Success && r.Term == cmd.Term, cmd.Term, h.Addr, note)
		}
		return a

	case *raft.InstallSnapshotRequest:
		a := ask(rpc)
		if r, ok := a.Response.(*raft.InstallSnapshotResponse); ok {
			y.acknowledge(&r.RPCHeader, r.Success, cmd.Term, h.Addr, requestNote{})
		}
		return a

	case *raft.RequestPreVoteRequest:
		candidate := string(h.ID)
		y.canvassed.Store(candidate, time.Now())
		h.ID = y.voter()
		if leader := y.lost(); leader != nil {
			h.Addr = leader // raft refuses all others while it has a leader
		}
		a := ask(rpc)
		if r, ok := a.Response.(*raft.RequestPreVoteResponse); ok {
			// The vote may have been given while the request waited for a slow write, and its promise has run out since.
			r.Granted = r.Granted && (note.Kind != electNow || y.standing.voteTerm() < cmd.Term && y.promise(candidate))
			n := y.standing.answer(cmd.Term, nil)
			n.Sync = y.pace.Sync()
			r.RPCHeader = withNote(r.RPCHeader, n.encode())
		}
		return a

	case *raft.RequestVoteRequest:
		h.ID = y.voter()
		cmd.LeadershipTransfer = cmd.LeadershipTransfer || y.lost() != nil // else raft refuses while it has a leader
		return y.vote(rpc, cmd, note.Kind, ask)

	case *raft.TimeoutNowRequest:
		if !y.standing.Trusted() {
			return raft.RPCResponse{Error: errDoubtful}
		}
	}
	return ask(rpc)
}

var errNewcomer = errors.New("this server has a new disk, and takes part in no election until it has caught up")

func isOfElection(command any) bool {
	switch command.(type) {
	case *raft.RequestPreVoteRequest, *raft.RequestVoteRequest, *raft.TimeoutNowRequest:
		return true
	}
	return false
}

// header returns the header of a request, nil for an unknown one.
func header(command any) *raft.RPCHeader {
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		return &c.RPCHeader
	case *raft.InstallSnapshotRequest:
		return &c.RPCHeader
	case *raft.RequestPreVoteRequest:
		return &c.RPCHeader
	case *raft.RequestVoteRequest:
		return &c.RPCHeader
	case *raft.TimeoutNowRequest:
		return &c.RPCHeader
	}
	return nil
}

// acknowledge completes an answer to the leader at addr. ok says that raft has accepted
// the request.
func (y *relay) acknowledge(h *raft.RPCHeader, ok bool, term uint64, addr []byte, note requestNote) {
	if ok && y.standing.isStart(note.Trusted) && y.standing.Trust(term) {
		y.cfg.Log.Info("server has caught up and is trusted again", slog.String("server", y.cfg.Server), slog.Uint64("term", term))
	}
	n := y.standing.answer(term, addr)
	n.Counts = n.Counts && n.Term >= term // else raft has not seen the request, and may still acknowledge an earlier leader
	if ok && n.Counts {
		y.standing.confirm()
	}
	if y.cfg.Digest != nil {
		n.Applied, n.Digest = y.cfg.Digest()
	}
	n.Node = y.cfg.Node != nil && y.cfg.Node()
	if !n.Node && y.cfg.Seen != nil {
		n.Seen.Term, n.Seen.Index = y.cfg.Seen()
	}
	if y.cfg.Reach != nil {
		n.Reach = y.cfg.Reach()
	}
	n.Closer = y.cfg.Closer != nil && y.cfg.Closer()
	if y.cfg.Boot != nil {
		n.Boot = y.cfg.Boot()
	}
	n.Sync = y.pace.Sync()
	*h = withNote(*h, n.encode())
}

// vote answers a request for a vote. A doubtful server has none in an ordinary election.
// In an election in doubt, a server that may still keep an older master in office has none.
func (y *relay) vote(rpc raft.RPC, cmd *raft.RequestVoteRequest, kind electionKind, ask func(raft.RPC) raft.RPCResponse) raft.RPCResponse {
	n := y.standing.answer(cmd.Term, nil)
	if kind == electNormal && !n.Trusted || kind == electDoubt && n.Silent < y.cfg.Expiry() {
		r := &raft.RequestVoteResponse{Term: n.Term}
		r.RPCHeader = withNote(r.RPCHeader, n.encode())
		return raft.RPCResponse{Response: r}
	}

	a := ask(rpc)
	r, ok := a.Response.(*raft.RequestVoteResponse)
	if !ok {
		return a
	}
	if r.Granted && kind != electNormal {
		y.standing.pledge(cmd.Term, cmd.Addr)
	}
	r.RPCHeader = withNote(r.RPCHeader, y.standing.answer(cmd.Term, cmd.Addr).encode())
	return a
}

// raiseTerm makes raft go on in a term, by a request for a vote that it must refuse
// since the candidate's log is empty. Nothing happens while this server has a leader that is not lost.
func (y *relay) raiseTerm(term uint64, self raft.RPCHeader) {
	y.ask(raft.RPC{Command: &raft.RequestVoteRequest{RPCHeader: self, Term: term, LeadershipTransfer: y.lost() != nil}})
}
