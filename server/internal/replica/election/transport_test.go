package election

import (
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// loop is a stream layer that connects to itself.
type loop chan net.Conn

func (l loop) Close() error { close(l); return nil }
func (loop) Addr() net.Addr { return &net.UnixAddr{Name: "a"} }

func (l loop) Accept() (net.Conn, error) {
	if conn, open := <-l; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l loop) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	near, far := net.Pipe()
	l <- far
	return near, nil
}

// agree answers for a server that accepts and grants everything.
func agree(rpc raft.RPC, h raft.RPCHeader) {
	switch c := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: h, Term: c.Term, Success: true}, nil)
	case *raft.RequestVoteRequest:
		rpc.Respond(&raft.RequestVoteResponse{RPCHeader: h, Term: c.Term, Granted: true}, nil)
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: h, Term: c.Term, Granted: true}, nil)
	}
}

// scripted is the transport of the leader a, beside the voters b and c and the non-voter d. Its raft has committed two entries over
// another transport, so this one carries only the test's requests.
type scripted struct {
	*Transport
	// note goes with the next answers, which take a millisecond.
	note atomic.Pointer[answerNote]
	// requests counts those that have arrived.
	requests atomic.Int32
}

const scriptedTerm = 2

var (
	trustedNote  = answerNote{Term: scriptedTerm, Start: 1, Trusted: true, Counts: true}
	doubtfulNote = answerNote{Term: scriptedTerm, Start: 1, StartID: storage.StartID{1}}
)

func withScripted(t *testing.T, test func(t *testing.T, s *scripted)) {
	synctest.Test(t, func(t *testing.T) {
		cfg, conf, store := testConfig(), raft.DefaultConfig(), raft.NewInmemStore()
		cfg.Server, cfg.RPCTimeout, conf.LocalID, conf.Logger = "a", cfg.LeaderLease/2, "a", hclog.NewNullLogger()
		standing := NewStanding(NoMark{}, Mark{Trusted: true}, "", false, time.Now())
		s := &scripted{Transport: NewTransport(cfg, make(loop), standing, conf.Logger, nil, nil)}
		_, own := raft.NewInmemTransport("a")
		_, others := raft.NewInmemTransport("others")
		servers := []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}, {ID: "c", Address: "c"}, {ID: "d", Address: "d", Suffrage: raft.Nonvoter}}
		for _, server := range servers {
			own.Connect(server.Address, others)
		}
		go func() {
			for {
				select {
				case rpc := <-others.Consumer():
					agree(rpc, raft.RPCHeader{})
				case rpc := <-s.relay.from:
					s.requests.Add(1)
					n := s.note.Load()
					time.Sleep(time.Millisecond)
					agree(rpc, withNote(raft.RPCHeader{}, n.encode()))
				case <-s.Done():
					return
				}
			}
		}()
		r, err := raft.NewRaft(conf, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), own)
		must(t, err)
		defer func() { s.CloseStreams(); must(t, errors.Join(r.Shutdown().Error(), s.Close())) }()
		must(t, r.BootstrapCluster(raft.Configuration{Servers: servers}).Error())
		<-r.LeaderCh()
		synctest.Wait()
		s.Attach(r)
		test(t, s)
	})
}

// send sends an entry, or with 0 a heartbeat, as raft does. The channel gets whether raft counts the answer.
func (s *scripted) send(to raft.ServerID, index uint64, n answerNote) chan bool {
	s.note.Store(&n)
	args, counts := &raft.AppendEntriesRequest{Term: scriptedTerm}, make(chan bool, 1)
	if index > 0 {
		args.PrevLogEntry, args.Entries = index-1, []*raft.Log{{Index: index, Term: scriptedTerm}}
	}
	go func() {
		var resp raft.AppendEntriesResponse
		err := s.AppendEntries(to, "", args, &resp)
		counts <- err == nil && resp.Success && resp.Term == scriptedTerm
	}()
	time.Sleep(10 * time.Millisecond)
	return counts
}

func TestTransport_HoldsADoubtfulAcknowledgementBack(t *testing.T) {
	withScripted(t, func(t *testing.T, s *scripted) {
		held := s.send("b", 3, doubtfulNote)
		// It loses power again, and counts before it has that entry.
		s.send("b", 0, answerNote{Term: scriptedTerm, Start: 2, Counts: true})
		if len(held) > 0 {
			t.Fatal("raft has got the answer for an entry that is not committed")
		}
		must(t, s.Raft().Barrier(0).Error())
		if !<-held {
			t.Error("the answer is dropped although the entry is committed")
		}
		if time.Sleep(2 * s.cfg.LeaderLease); <-s.send("c", 3, doubtfulNote) {
			t.Error("it stays leader although only a doubtful server answers")
		}
	})
}

func TestTransport_DeclaresAServerTrusted(t *testing.T) {
	for _, missing := range []string{"", "settled term", "majority", "entries"} {
		withScripted(t, func(t *testing.T, s *scripted) {
			<-s.send("c", 0, trustedNote) // too early to prove anything
			<-s.send("b", 1, doubtfulNote)
			if missing != "entries" {
				<-s.send("b", 2, doubtfulNote)
			}
			if missing != "majority" {
				<-s.send("c", 0, trustedNote)
			}
			if missing != "settled term" {
				s.Settle(scriptedTerm)
			}
			if trusted := s.caughtUp("b", scriptedTerm) == doubtfulNote.StartID; trusted != (missing == "") {
				t.Errorf("missing %q: trusted is %v", missing, trusted)
			}
		})
	}
}

func TestTransport_RecordsAnAnswer(t *testing.T) {
	withScripted(t, func(t *testing.T, s *scripted) {
		if others, voters := s.Others(); !slices.Equal(others, otherTwo) || voters != 3 {
			t.Errorf("%d voters, with %v", voters, others)
		}
		began := time.Now()
		<-s.send("b", 0, trustedNote)
		if s.AskedSince(otherTwo, scriptedTerm, began) != 1 || s.AskedSince(otherTwo, scriptedTerm, began.Add(1)) != 0 {
			t.Error("the answer must confirm the leader as of the request, and no later")
		}
		if s.standing.answer(scriptedTerm, nil).Silent > time.Since(began) {
			t.Error("an election in doubt would not wait for this answer to expire")
		}
		if s.Resign(scriptedTerm, "b"); <-s.send("b", 0, trustedNote) {
			t.Error("a leader that has resigned is confirmed")
		}
	})
}

func TestTransport_EachDiskShowsItsLogFirst(t *testing.T) {
	withScripted(t, func(t *testing.T, s *scripted) {
		for disk := range 2 {
			counts := <-s.send("b", 3, trustedNote)
			if n := s.requests.Swap(0); !counts || n != 2 {
				t.Errorf("disk %d: %d requests, want a heartbeat and the entry; counts: %v", disk, n, counts)
			}
			s.Forget("b")
		}
	})
}

func TestTransport_DoubtfulVoteIsHiddenFromRaft(t *testing.T) {
	for _, n := range []answerNote{trustedNote, doubtfulNote} {
		withScripted(t, func(t *testing.T, s *scripted) {
			s.note.Store(&n)
			var pre raft.RequestPreVoteResponse
			var vote raft.RequestVoteResponse
			must(t, s.RequestPreVote("b", "", &raft.RequestPreVoteRequest{Term: 3}, &pre))
			must(t, s.RequestVote("b", "", &raft.RequestVoteRequest{Term: 3}, &vote))
			promised := s.Promises("b", &raft.RequestPreVoteRequest{Term: 3})
			if pre.Granted != n.Trusted || vote.Granted != n.Trusted || promised != n.Trusted {
				t.Errorf("trusted: %v; pre-vote %v, vote %v, promise %v", n.Trusted, pre.Granted, vote.Granted, promised)
			}
		})
	}
}
