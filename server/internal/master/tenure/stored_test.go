package tenure

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// storing is a master of three servers that commits an entry each second. lk2 has all of them.
type storing struct {
	Source
	state *state.State
	began time.Time
	// third describes lk3 at a time since began.
	third func(time.Duration) replica.PeerStatus
}

func (s storing) View(read func(*state.State)) { read(s.state) }

func (s storing) Servers() replica.Status {
	age := time.Since(s.began)
	committed := 10 + uint64(age/time.Second)
	third := s.third(age)
	third.Name, third.Voter = "lk3", true
	return replica.Status{CommitIndex: committed, Peers: []replica.PeerStatus{
		{Name: "lk1", Voter: true, Self: true}, {Name: "lk2", Voter: true, MatchIndex: committed}, third,
	}}
}

func TestAwaitStoredWithout(t *testing.T) {
	const change = 5 * time.Second
	stuck := replica.PeerStatus{MatchIndex: 9}
	for name, tt := range map[string]struct {
		node  string
		later replica.PeerStatus
		want  bool
		takes time.Duration
	}{
		"lk3 stores the entry, but no later one": {"lk2", replica.PeerStatus{MatchIndex: 10}, true, change},
		"lk3 restarts":                           {"lk2", replica.PeerStatus{MatchIndex: 9, Behind: true}, false, change},
		"lk3 only answers":                       {"lk2", stuck, false, storeLimit},
		"lk3 is the one to go":                   {"lk3", stuck, true, 0},
		"the node is no lock server":             {"n1", stuck, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := storing{state: state.New(), began: time.Now(), third: func(age time.Duration) replica.PeerStatus {
				if age < change {
					return stuck
				}
				return tt.later
			}}
			if got, took := (Reader{s}).AwaitStoredWithout(t.Context(), tt.node), time.Since(s.began); got != tt.want || took != tt.takes {
				t.Errorf("%s: %v after %v, want %v after %v", name, got, took, tt.want, tt.takes)
			}
		})
	}
}

func TestAwaitStoredWithout_CountsNoServerThatHasLoggedOut(t *testing.T) {
	for _, left := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := storing{state: state.New(), began: time.Now(), third: func(time.Duration) replica.PeerStatus {
				return replica.PeerStatus{MatchIndex: 10}
			}}
			if left {
				s.state.Apply(1, 0, state.ServerLeft{Server: "lk3"})
			}
			if got, took := (Reader{s}).AwaitStoredWithout(t.Context(), "lk2"), time.Since(s.began); got == left || took != 0 {
				t.Errorf("lk3 has logged out: %v; %v after %v", left, got, took)
			}
		})
	}
}
