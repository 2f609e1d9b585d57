package election

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// candidate is one of three servers. It has heard nothing for a minute.
func candidate(trusted bool) *ballots {
	cfg := testConfig()
	cfg.DoubtCommand = func(uint64, []string) []byte { return []byte("doubt") }
	s := newBallots(cfg, NewStanding(NoMark{}, Mark{Trusted: trusted, Term: 6}, "", false, time.Now()), func() int { return 3 })
	time.Sleep(time.Minute)
	return s
}

var otherTwo = []Peer{{"b"}, {"c"}}

// cast lets the first servers answer, and returns those whose grant raft gets.
func cast(b *ballot, votes ...vote) (granted string) {
	var wg sync.WaitGroup
	got := make([]string, len(votes))
	for i, v := range votes {
		wg.Go(func() {
			if name := otherTwo[i].Name; b.answer(name, v.note, v.granted, nil) {
				got[i] = name
			}
		})
		synctest.Wait()
	}
	wg.Wait()
	return strings.Join(got, "")
}

func TestBallot_Vote(t *testing.T) {
	trusted, doubtful, refusal := vote{true, answerNote{Trusted: true}}, vote{granted: true}, vote{note: answerNote{Trusted: true}}
	inDoubt := plan{term: 7, kind: electDoubt, granters: map[string]storage.StartID{"b": {}}}
	earlier := inDoubt
	earlier.term--
	for what, test := range map[string]struct {
		plan               plan
		handOver, starting bool
		votes              []vote
		granted            string
		opensDoubt         bool
	}{
		"a doubtful and a trusted voter": {votes: []vote{doubtful, trusted}, granted: "c"},
		"a refusal and a grant":          {votes: []vote{refusal, trusted}, granted: "c"},
		"a refusal and a doubtful voter": {votes: []vote{refusal, doubtful}},
		"the voters are not known yet":   {starting: true, votes: []vote{trusted}},
		"as planned":                     {plan: inDoubt, votes: []vote{doubtful}, granted: "b", opensDoubt: true},
		"planned for another term":       {plan: earlier, votes: []vote{doubtful}},
		"a hand-over":                    {plan: inDoubt, handOver: true, votes: []vote{doubtful}},
		"the planned voter refuses":      {plan: inDoubt, votes: []vote{refusal, doubtful}},
		"the planned voter restarted":    {plan: inDoubt, votes: []vote{{true, answerNote{StartID: storage.StartID{1}}}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, voters := candidate(true), 3
			if s.plan = test.plan; test.starting {
				voters = 0
			}
			granted := cast(s.vote(&raft.RequestVoteRequest{Term: 7, LeadershipTransfer: test.handOver}, otherTwo, voters), test.votes...)
			first := &raft.Log{Term: 7, Type: raft.LogNoop}
			if s.begin(first); granted != test.granted || (first.Type == raft.LogCommand) != test.opensDoubt {
				t.Errorf("%s: raft counts %q, and the term begins with %v", what, granted, first.Type)
			}
		})
	}
}

// A server with a slow disk grants the pre-vote, and then lets its vote wait.
func TestBallot_CompleteElectionNeedsOnlyEnoughVotes(t *testing.T) {
	grant, unproven := vote{granted: true}, vote{true, answerNote{Unproven: true}}
	for what, test := range map[string]struct {
		kind  electionKind
		votes []vote
		won   bool
	}{
		"four of five":          {electComplete, []vote{grant, grant, grant}, true},
		"three of five":         {electComplete, []vote{grant, grant}, false},
		"two of four unproven":  {electComplete, []vote{grant, unproven, unproven}, false},
		"four of five in doubt": {electDoubt, []vote{grant, grant, grant}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, others := candidate(false), []Peer{{"b"}, {"c"}, {"d"}, {"e"}}
			s.plan = plan{term: 7, kind: test.kind, granters: map[string]storage.StartID{"b": {}, "c": {}, "d": {}, "e": {}}}
			b := s.vote(&raft.RequestVoteRequest{Term: 7}, others, 5)
			for i, v := range test.votes {
				go b.answer(others[i].Name, v.note, v.granted, nil)
			}
			if <-b.decided; b.won != test.won {
				t.Errorf("%s: won is %v", what, b.won)
			}
		})
	}
}

func TestBallot_ElectionInDoubt(t *testing.T) {
	const votersTerm = 1 << 50
	for what, change := range map[string]func(*ballots, *vote, *raft.RequestPreVoteRequest){
		"":                               func(*ballots, *vote, *raft.RequestPreVoteRequest) {},
		"the candidate is unproven":      func(s *ballots, _ *vote, _ *raft.RequestPreVoteRequest) { s.standing.unproven = true },
		"it has just confirmed a master": func(s *ballots, _ *vote, _ *raft.RequestPreVoteRequest) { s.standing.confirm() },
		"the voter has restarted":        func(_ *ballots, v *vote, _ *raft.RequestPreVoteRequest) { v.note.StartID[0]++ },
		"the term has not jumped":        func(_ *ballots, _ *vote, r *raft.RequestPreVoteRequest) { r.Term = 8 },
	} {
		synctest.Test(t, func(t *testing.T) {
			s, v := candidate(false), vote{true, answerNote{Silent: time.Hour, Term: votersTerm}}
			first := s.preVote(&raft.RequestPreVoteRequest{Term: 7}, otherTwo, 3)
			granted := cast(first, v)
			next := &raft.RequestPreVoteRequest{Term: first.takeJump() + 1}
			if granted != "" || next.Term <= votersTerm+DoubtJump {
				t.Fatalf("raft counts %q, and continues in term %d", granted, next.Term)
			}
			change(s, &v, next)
			if granted := cast(s.preVote(next, otherTwo, 3), v); (granted == "b") != (what == "") {
				t.Errorf("%q: raft counts %q", what, granted)
			}
		})
	}
}

func TestBallot_OutdatedPreVoteDeposesNoLeader(t *testing.T) {
	for _, outdated := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := candidate(false)
			b := s.preVote(&raft.RequestPreVoteRequest{Term: 7}, otherTwo, 3)
			if outdated {
				s.standing.noteTerm(7)
			}
			if cast(b, vote{true, answerNote{Silent: time.Hour}}); (b.takeJump() == 0) != outdated {
				t.Errorf("outdated: %v, but it decides otherwise about a new term", outdated)
			}
		})
	}
}

// A server that refuses may have a longer log, but may also be unable to stand for election.
func TestBallot_GivesWayOnceBetweenTwoMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, grant, refusal := candidate(false), vote{true, answerNote{Silent: time.Hour}}, vote{}
		for range 2 {
			began := time.Now()
			for cast(s.preVote(&raft.RequestPreVoteRequest{Term: s.jump.term + 1}, otherTwo, 3), grant, refusal) == "" && time.Since(began) < time.Minute {
				time.Sleep(100 * time.Millisecond)
			}
			if took := time.Since(began); took < 2*s.cfg.ElectionTimeout || took > s.cfg.Expiry() {
				t.Errorf("the candidate has given way for %v", took)
			}
			if s.plan.kind != electDoubt || !slices.Equal(s.plan.absent, []string{"c"}) {
				t.Errorf("it is elected by %+v", s.plan)
			}
			s.standing.confirm()
			time.Sleep(time.Minute)
		}
	})
}

func TestBallot_HeadStartFollowsTheExpiryTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, grant, refusal := candidate(false), vote{true, answerNote{Silent: time.Hour}}, vote{}
		s.standing.confirm()
		began := time.Now()
		for cast(s.preVote(&raft.RequestPreVoteRequest{Term: s.jump.term + 1}, otherTwo, 3), grant, refusal) == "" && time.Since(began) < time.Minute {
			time.Sleep(100 * time.Millisecond)
		}
		if after := time.Since(began) - s.cfg.Expiry(); after < 2*s.cfg.ElectionTimeout || after > s.cfg.Expiry() {
			t.Errorf("the candidate has given way for %v after the expiry time", after)
		}
		time.Sleep(time.Minute)
	})
}

func TestBallot_WaitEndsWithTheNextMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := candidate(false)
		cast(s.preVote(&raft.RequestPreVoteRequest{Term: 7}, otherTwo, 3), vote{granted: true})
		if awaited, until := s.waiting(); !slices.Equal(awaited, []string{"c"}) || time.Until(until) != s.cfg.Expiry() {
			t.Errorf("the election waits for %v until %v", awaited, until)
		}
		time.Sleep(time.Second)
		s.standing.confirm()
		if awaited, _ := s.waiting(); len(awaited) > 0 {
			t.Errorf("under a master the election waits for %v", awaited)
		}
	})
}

func TestDoubtTerm_IsNotRepeatedWhenForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		forgotten := DoubtTerm(6)
		if time.Sleep(time.Minute); DoubtTerm(6) < forgotten+DoubtJump {
			t.Errorf("term %d follows %d", DoubtTerm(6), forgotten)
		}
	})
}
