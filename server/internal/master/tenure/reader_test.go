package tenure

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// source is a bare state, and a function that lists the lock servers.
type source struct {
	state *state.State
	peers func() []replica.PeerStatus
}

func (s source) View(read func(*state.State)) { read(s.state) }
func (s source) Cluster() *ccs.Config         { return &ccs.Config{} }
func (s source) Servers() replica.Status      { return replica.Status{Peers: s.peers()} }

func TestReader_WhoVotesFollowsAndIsNeeded(t *testing.T) {
	r := Reader{source{peers: func() []replica.PeerStatus {
		return []replica.PeerStatus{
			{Name: "lk1", Voter: true, Self: true}, {Name: "lk2", Voter: true}, {Name: "lk3", Voter: true, LastContact: -1}, {Name: "new"},
		}
	}}}
	// With lk2 away there is no quorum, so only those may leave who do not count for it.
	type answers struct{ votes, follows, mayLeave bool }
	for name, want := range map[string]answers{
		"lk1": {votes: true},
		"lk2": {votes: true, follows: true},
		"lk3": {votes: true},
		"new": {follows: true, mayLeave: true},
		"n1":  {mayLeave: true},
	} {
		if got := (answers{r.IsVoter(name), r.Follows(name), QuorumWithout(r.Servers(), name, []string{"lk2"}, ContactLimit)}); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestConfirmQuorumWithout_WaitsForAnAnswerUntilItsContextEnds(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			previous := time.Now().Add(-time.Second / 2) // lk2 answers once a second
			r := Reader{source{state.New(), func() []replica.PeerStatus {
				time.Sleep(time.Millisecond)
				return []replica.PeerStatus{
					{Name: "lk1", Voter: true, Self: true}, {Name: "lk2", Voter: true, LastContact: time.Since(previous) % time.Second}, {Name: "lk3", Voter: true},
				}
			}}}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if cancelled {
				cancel()
			}
			if got := r.ConfirmQuorumWithout(ctx, "lk3"); got == cancelled {
				t.Errorf("cancelled: %v, confirmed: %v", cancelled, got)
			}
		})
	}
}

// The state changes an attempt in place, while the caller reads its copy without a lock.
func TestReader_NodeDoesNotShareItsAttempts(t *testing.T) {
	s := state.New()
	s.Apply(1, 0, state.Login{LoginRequest: member.LoginRequest{Node: "n1", BootID: "boot", LoginID: member.LoginID{1}, Process: "test"}})
	attempts := []member.Attempt{{Open: true}}
	s.Members().Nodes()[0].Fence.Attempts = attempts
	n, _ := Reader{source{state: s}}.Node("n1")
	attempts[0].Open = false
	if !n.Fence.Attempts[0].Open {
		t.Error("the copy has changed with the state")
	}
}
