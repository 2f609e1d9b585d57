package election

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// relayTo returns a relay whose raft grants and accepts everything.
func relayTo(s *Standing) (*relay, func(raft.RPC) raft.RPCResponse) {
	y := &relay{pace: &Pace{}, cfg: testConfig(), standing: s, voter: func() []byte { return nil }, lost: func() []byte { return nil }}
	return y, func(rpc raft.RPC) raft.RPCResponse {
		switch c := rpc.Command.(type) {
		case *raft.RequestVoteRequest:
			s.noteVoteTerm(c.Term)
			s.noteVote(c.Addr)
			s.noteTerm(c.Term)
			return raft.RPCResponse{Response: &raft.RequestVoteResponse{Term: c.Term, Granted: true}}
		case *raft.AppendEntriesRequest:
			return raft.RPCResponse{Response: &raft.AppendEntriesResponse{Term: c.Term, Success: true}}
		}
		return raft.RPCResponse{Response: &raft.TimeoutNowResponse{}}
	}
}

func TestRelay_DoubtfulServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := storage.StartID{7}
		s := &Standing{keeper: NoMark{}, confirmed: time.Now(), reason: "power", mark: Mark{Term: 6, StartID: id}}
		y, ask := relayTo(s)
		from := func(name string, n requestNote) raft.RPCHeader {
			return withNote(raft.RPCHeader{ID: []byte(name), Addr: []byte(name)}, n.encode())
		}
		granted := func(term uint64, kind electionKind) bool {
			a := y.answer(raft.RPC{Command: &raft.RequestVoteRequest{RPCHeader: from("lk1", requestNote{Kind: kind}), Term: term}}, ask)
			return a.Response.(*raft.RequestVoteResponse).Granted
		}
		counts := func(leader string, term uint64, trust storage.StartID) answerNote {
			a := y.answer(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: from(leader, requestNote{Trusted: trust}), Term: term}}, ask)
			n, err := takeAnswerNote(&a.Response.(*raft.AppendEntriesResponse).RPCHeader)
			must(t, err)
			return n
		}

		if granted(7, electNormal) {
			t.Error("it voted in an ordinary election")
		}
		if a := y.answer(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: from("lk1", requestNote{})}}, ask); !errors.Is(a.Error, errDoubtful) {
			t.Errorf("it took leadership over: %v", a.Error)
		}
		if counts("lk1", 6, storage.StartID{}).Counts {
			t.Error("its acknowledgement counted")
		}
		if granted(2000, electDoubt) {
			t.Error("it voted in doubt right after its start")
		}
		time.Sleep(y.cfg.Expiry())
		if !granted(2000, electDoubt) {
			t.Error("it did not vote in doubt after an expiry")
		}
		if !counts("lk1", 2000, storage.StartID{}).Counts || counts("lk3", 2000, storage.StartID{}).Counts || counts("lk1", 2001, storage.StartID{}).Counts {
			t.Error("its acknowledgement must count for the leader and the term that it voted for, and for no other")
		}

		if counts("lk1", 2000, storage.StartID{9}).Trusted || counts("lk1", 1999, id).Trusted {
			t.Error("it trusts itself for another start or an older leader")
		}
		if !counts("lk1", 2000, id).Trusted || s.Doubt() != "" || !granted(2001, electNormal) {
			t.Error("it is not trusted after its leader said so")
		}
	})
}

func TestRelay_Acknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := storage.StartID{7}
		s := NewStanding(NoMark{}, Mark{Term: 6, StartID: id}, "power", false, time.Now())
		y, _ := relayTo(s)
		answer := func(term uint64, accepted bool) answerNote {
			request := &raft.AppendEntriesRequest{RPCHeader: withNote(raft.RPCHeader{ID: []byte("a")}, requestNote{Trusted: id}.encode()), Term: term}
			reply := &raft.AppendEntriesResponse{Term: term, Success: accepted}
			y.answer(raft.RPC{Command: request}, func(raft.RPC) raft.RPCResponse { return raft.RPCResponse{Response: reply} })
			n, err := takeAnswerNote(&reply.RPCHeader)
			must(t, err)
			return n
		}
		time.Sleep(time.Minute)
		if n := answer(6, false); n.Trusted {
			t.Errorf("a rejected request: %+v", n)
		}
		if n := answer(6, true); !n.Counts || s.answer(6, nil).Silent != 0 {
			t.Errorf("an accepted request: %+v, then %+v", n, s.answer(6, nil))
		}
		if answer(7, true).Counts {
			t.Error("it counts in a term that it has not stored")
		}
	})
}
