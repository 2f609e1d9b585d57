package election

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

// holdLimit is the RPCTimeout of answeredBy.
const holdLimit = 100 * time.Millisecond

// answeredBy returns a transport of the server a whose lease outlasts the test. answer gets its requests.
func answeredBy(t *testing.T, mark Mark, answer func(raft.RPC)) *Transport {
	cfg := testConfig()
	cfg.Server, cfg.RPCTimeout, cfg.LeaderLease = "a", holdLimit, time.Hour
	tr := NewTransport(cfg, make(loop), NewStanding(NoMark{}, mark, "", false, time.Now()), hclog.NewNullLogger(), nil, nil)
	t.Cleanup(func() { tr.CloseStreams(); must(t, tr.Close()) })
	go func() {
		for {
			select {
			case rpc := <-tr.relay.from:
				answer(rpc)
			case <-tr.Done():
				return
			}
		}
	}()
	return tr
}

// acknowledges records that a follower has all entries up to an index.
func acknowledges(t *testing.T, f *followers, id raft.ServerID, index uint64, n answerNote) {
	t.Helper()
	args := &raft.AppendEntriesRequest{Term: scriptedTerm, PrevLogEntry: index}
	must(t, f.record(id, args, &raft.AppendEntriesResponse{Term: scriptedTerm, Success: true}, n, time.Now()))
}

// holdOutcome is what has become of an answer of a doubtful follower.
type holdOutcome string

const (
	stillHeld   holdOutcome = "still held"
	passedOn    holdOutcome = "passed on"
	termGivenUp holdOutcome = "term given up"
	notLeader   holdOutcome = "not the leader"
)

// hold holds back the doubtful b's answer for entry 9, which is not committed. expect checks the outcome after a further time.
func hold(t *testing.T, tr *Transport, success bool) (expect func(after time.Duration, want holdOutcome)) {
	return holdEntry(t, tr, success, scriptedTerm)
}

// holdEntry is hold for an entry of the given term.
func holdEntry(t *testing.T, tr *Transport, success bool, term uint64) (expect func(after time.Duration, want holdOutcome)) {
	acknowledges(t, &tr.followers, "b", 0, doubtfulNote)
	args := &raft.AppendEntriesRequest{Term: scriptedTerm, PrevLogEntry: 8, Entries: []*raft.Log{{Index: 9, Term: term}}}
	resp, done := &raft.AppendEntriesResponse{Term: scriptedTerm, Success: success}, make(chan error, 1)
	go func() { done <- tr.holdBack("b", args, resp) }()
	synctest.Wait()
	return func(after time.Duration, want holdOutcome) {
		t.Helper()
		synctest.Sleep(after)
		got := stillHeld
		if len(done) > 0 {
			switch err := <-done; {
			case errors.Is(err, raft.ErrNotLeader):
				got = notLeader
			case err != nil:
				t.Error(err)
			case resp.Term > scriptedTerm:
				got = termGivenUp
			default:
				got = passedOn
			}
		}
		if got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// withLeader runs a test on a transport of answeredBy whose raft leads, and has committed two entries.
func withLeader(t *testing.T, answer func(raft.RPC), test func(t *testing.T, tr *Transport)) {
	withScripted(t, func(t *testing.T, s *scripted) {
		tr := answeredBy(t, Mark{Trusted: true}, answer)
		tr.Attach(s.Raft())
		test(t, tr)
	})
}

func TestHoldBack_PassesOnARefusalAndAnAnswerThatCounts(t *testing.T) {
	withLeader(t, nil, func(t *testing.T, tr *Transport) {
		hold(t, tr, false)(0, passedOn)

		expect := hold(t, tr, true)
		acknowledges(t, &tr.followers, "b", 9, doubtfulNote)
		expect(2*CommitPoll, stillHeld)
		acknowledges(t, &tr.followers, "b", 9, trustedNote)
		expect(2*CommitPoll, passedOn)
	})
}

// The scripted raft never commits entry 9, like one that is busy with a slow write.
func TestHoldBack_PassesOnAnEntryThatIsOnAMajority(t *testing.T) {
	withLeader(t, nil, func(t *testing.T, tr *Transport) {
		expect := hold(t, tr, true)
		acknowledges(t, &tr.followers, "c", 8, trustedNote)
		expect(2*CommitPoll, stillHeld)
		acknowledges(t, &tr.followers, "d", 9, trustedNote) // it has no vote
		expect(2*CommitPoll, stillHeld)
		acknowledges(t, &tr.followers, "c", 9, doubtfulNote)
		expect(2*CommitPoll, stillHeld)
		acknowledges(t, &tr.followers, "c", 9, trustedNote)
		expect(2*CommitPoll, passedOn)
	})
}

func TestHoldBack_MajorityCommitsNoEntryOfAnEarlierTerm(t *testing.T) {
	withLeader(t, nil, func(t *testing.T, tr *Transport) {
		acknowledges(t, &tr.followers, "c", 9, trustedNote)
		holdEntry(t, tr, true, scriptedTerm)(0, passedOn)
		holdEntry(t, tr, true, scriptedTerm-1)(2*holdLimit, termGivenUp)
	})
}

func TestHoldBack_FailsUnlessItLeadsTheFollower(t *testing.T) {
	for name, change := range map[string]func(*Transport){
		"no raft":   func(tr *Transport) { tr.Attach(nil) },
		"new disk":  func(tr *Transport) { tr.Forget("b") },
		"no leader": func(tr *Transport) { tr.Raft().Shutdown() },
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, nil, func(t *testing.T, tr *Transport) {
				expect := hold(t, tr, true)
				expect(2*CommitPoll, stillHeld)
				change(tr)
				expect(2*CommitPoll, notLeader)
			})
		})
	}
}

func TestHoldBack_GivesUpTheTermWhenProgressEnds(t *testing.T) {
	withLeader(t, nil, func(t *testing.T, tr *Transport) {
		expect := hold(t, tr, true)
		for index := range uint64(3) {
			acknowledges(t, &tr.followers, "c", index+1, trustedNote)
			expect(holdLimit*3/4, stillHeld)
		}
		if tr.standing.isStalled() {
			t.Error("stalled while entries are stored")
		}
		expect(holdLimit/2, termGivenUp)
		tr.standing.noteCommitted(tr.Raft().CommitIndex())
		if time.Sleep(time.Hour); !tr.standing.isStalled() {
			t.Error("the stall has ended before an election")
		}
	})
}

func TestHoldBack_WaitsForASnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		success bool
		err     error
	}{"installed": {true, nil}, "refused": {false, nil}, "failed": {true, errors.New("failed")}} {
		answer := func(rpc raft.RPC) {
			_, _ = io.Copy(io.Discard, rpc.Reader)
			time.Sleep(3 * holdLimit)
			h := withNote(raft.RPCHeader{}, trustedNote.encode())
			rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: h, Term: scriptedTerm, Success: c.success}, c.err)
		}
		t.Run(name, func(t *testing.T) {
			withLeader(t, answer, func(t *testing.T, tr *Transport) {
				tr.TimeoutScale = 1 // each byte may take holdLimit
				expect := hold(t, tr, true)
				go func() {
					args := &raft.InstallSnapshotRequest{Term: scriptedTerm, Size: 5}
					_ = tr.InstallSnapshot("c", "", args, &raft.InstallSnapshotResponse{}, strings.NewReader("state"))
				}()
				expect(holdLimit*5/2, stillHeld)
				if name == "installed" { // only that is progress
					expect(holdLimit, stillHeld)
				}
				expect(holdLimit, termGivenUp)
			})
		})
	}
}

func TestFollowers_ProgressIsWhatCountsUpToTheEntry(t *testing.T) {
	f := &followers{}
	acknowledges(t, f, "b", 9, doubtfulNote)
	acknowledges(t, f, "c", 4, trustedNote)
	acknowledges(t, f, "d", 20, trustedNote)
	if own, other := f.stored(scriptedTerm, 9), f.stored(scriptedTerm-1, 9); own != 4+9 || other != 0 {
		t.Errorf("%d in its term, %d in another", own, other)
	}
}

func TestBallot_CompleteElectionIsPreferredAfterAStall(t *testing.T) {
	trusted, stalled := vote{true, answerNote{Trusted: true}}, vote{true, answerNote{Trusted: true, Stalled: true}}
	doubtful, refusal := vote{granted: true}, vote{}
	givesUp := func(s *ballots) { s.standing.setStall(&stall{committed: 4}); s.standing.noteCommitted(4) }
	stands := func(s *ballots) { cast(s.vote(&raft.RequestVoteRequest{Term: 7}, otherTwo, 3), trusted) }
	for name, c := range map[string]struct {
		before func(*ballots)
		votes  []vote
		want   electionKind
	}{
		"no stall":                    {func(*ballots) {}, []vote{trusted, doubtful}, electNormal},
		"the candidate has stalled":   {givesUp, []vote{trusted, doubtful}, electComplete},
		"the doubtful one is earlier": {givesUp, []vote{doubtful, trusted}, electComplete},
		"a voter has stalled":         {func(*ballots) {}, []vote{stalled, doubtful}, electComplete},
		"no server is doubtful":       {givesUp, []vote{trusted, trusted}, electNormal},
		"the doubtful one refuses":    {givesUp, []vote{trusted, refusal}, electNormal},
		"the doubtful one is silent":  {givesUp, []vote{trusted}, electNormal},
		"it has stood since":          {func(s *ballots) { givesUp(s); stands(s) }, []vote{trusted, doubtful}, electNormal},
		"an entry is committed since": {func(s *ballots) { givesUp(s); s.standing.noteCommitted(5) }, []vote{trusted, doubtful}, electNormal},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := candidate(true)
			c.before(s)
			b := s.preVote(&raft.RequestPreVoteRequest{Term: 8}, otherTwo, 3)
			if cast(b, c.votes...); !b.won || b.plan.kind != c.want {
				t.Errorf("%s: won is %t, of kind %d", name, b.won, b.plan.kind)
			}
		})
	}
}

func TestBallot_StallDelaysATrustedMajorityForTwoRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := candidate(true)
		for range 2 {
			for round, want := range []electionKind{electComplete, electComplete, electNormal, electNormal} {
				b := s.preVote(&raft.RequestPreVoteRequest{Term: 7}, otherTwo, 3)
				if cast(b, vote{true, answerNote{Trusted: true, Stalled: true}}, vote{granted: true}); !b.won || b.plan.kind != want {
					t.Errorf("round %d: won is %t, of kind %d", round+1, b.won, b.plan.kind)
				}
			}
			time.Sleep(time.Second)
			s.standing.confirm()
			cast(s.preVote(&raft.RequestPreVoteRequest{Term: 7}, otherTwo, 3), vote{true, answerNote{Trusted: true}}) // no stall, no round
		}
	})
}

func TestTransport_WithholdsOnlyPreVotes(t *testing.T) {
	inVain := Mark{Trusted: true, VoteTerm: 7, Vote: HashName([]byte("a"))}
	for name, c := range map[string]struct {
		mark Mark
		then func(*Standing)
		want error
	}{
		"it stood in vain":       {inVain, func(*Standing) {}, errGivesWay},
		"the head start is over": {inVain, func(*Standing) { time.Sleep(headStart * testConfig().ElectionTimeout) }, nil},
		"it has got an entry":    {inVain, func(s *Standing) { s.noteEnd(storage.Position{Term: 7, Index: 1}) }, nil},
		"it stood in this start": {Mark{Trusted: true}, func(s *Standing) { s.noteVoteTerm(7); s.noteVote([]byte("a")) }, nil},
		"its disk is full":       {Mark{Trusted: true}, func(s *Standing) { s.Room.SetNeeded(1) }, guard.ErrDiskFull},
	} {
		synctest.Test(t, func(t *testing.T) {
			tr := answeredBy(t, c.mark, nil)
			c.then(tr.standing)
			if err := tr.beforeSend("b", &raft.RequestPreVoteRequest{}); !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
			must(t, tr.beforeSend("b", &raft.RequestVoteRequest{}))
		})
	}
}

func TestTransport_FailedRequestIsNoPromise(t *testing.T) {
	for _, failure := range []error{nil, errors.New("failed")} {
		synctest.Test(t, func(t *testing.T) {
			tr := answeredBy(t, Mark{Trusted: true}, func(rpc raft.RPC) {
				rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: withNote(raft.RPCHeader{}, trustedNote.encode()), Granted: true}, failure)
			})
			if got := tr.Promises("b", &raft.RequestPreVoteRequest{Term: 3}); got != (failure == nil) {
				t.Errorf("error %v: promised is %v", failure, got)
			}
		})
	}
}

func TestTransport_RefusalIsNoPromise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := answeredBy(t, Mark{Trusted: true}, func(rpc raft.RPC) {
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: withNote(raft.RPCHeader{}, trustedNote.encode())}, nil)
		})
		if tr.Promises("b", &raft.RequestPreVoteRequest{Term: 3}) {
			t.Error("a refusal counts as a promise")
		}
	})
}

// Promises would lead to an ordinary election.
func TestTransport_StallRulesOutPromises(t *testing.T) {
	for _, stalled := range []string{"", "a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			tr := answeredBy(t, Mark{Trusted: true}, func(rpc raft.RPC) {
				n := answerNote{Trusted: true, Stalled: stalled == "b"}
				rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: withNote(raft.RPCHeader{}, n.encode()), Granted: true}, nil)
			})
			if stalled == "a" {
				tr.standing.setStall(&stall{})
			}
			if got := tr.Promises("b", &raft.RequestPreVoteRequest{Term: 3}); got != (stalled == "") {
				t.Errorf("stall of %q: promised is %v", stalled, got)
			}
		})
	}
}

func TestRelay_CommitOfAnotherLeaderEndsAStall(t *testing.T) {
	s := NewStanding(NoMark{}, Mark{Trusted: true, Term: 7}, "", false, time.Now())
	s.setStall(&stall{committed: 4})
	y, ask := relayTo(s)
	for _, committed := range []uint64{4, 5, 6} {
		args := &raft.AppendEntriesRequest{RPCHeader: withNote(raft.RPCHeader{}, requestNote{}.encode()), Term: 7, LeaderCommitIndex: committed}
		n, err := takeAnswerNote(&y.answer(raft.RPC{Command: args}, ask).Response.(*raft.AppendEntriesResponse).RPCHeader)
		if must(t, err); n.Stalled != (committed == 4) {
			t.Errorf("entry %d is committed: stalled is %t", committed, n.Stalled)
		}
	}
}
