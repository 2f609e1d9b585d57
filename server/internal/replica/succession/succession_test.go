package succession

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/election"
)

func TestOtherLed_IsTheEndOfAnotherLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLeaders("a")
		step := func(leader raft.ServerID, want time.Time) {
			t.Helper()
			r.Observe(&raft.Observation{Raft: new(raft.Raft), Data: raft.LeaderObservation{LeaderID: leader}})
			time.Sleep(time.Second)
			if got := r.OtherLed(); !got.Equal(want) {
				t.Errorf("under leader %q: %v, want %v", leader, got, want)
			}
		}
		step("a", time.Time{})
		end := time.Now().Add(time.Second)
		step("b", end)
		step("", end)
		step("a", end)
	})
}

func TestSucceed_VoteIsPromisedToOneCandidateAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s promises
		if !s.promise("lk2", 0) || s.promise("lk3", 0) {
			t.Error("only the first candidate must get the promise")
		}
		if time.Sleep(promiseTime); !s.promise("lk3", 0) {
			t.Error("the promise does not end")
		}
	})
}

func TestProbe_FailureIsVoidIfTheLinkWasTooSlow(t *testing.T) {
	for _, c := range []struct {
		roundTrip    time.Duration
		streak, want election.Streak
	}{{time.Second, election.Dead, election.Dead}, {2 * time.Second, election.Dead, 0}, {2 * time.Second, election.Steady, election.Steady}} {
		p := probed{Path: election.Path{Client: c.streak}, roundTrip: time.Second}
		if got := p.at(c.roundTrip).Client; got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

// Neither an earlier write nor a pause of the process counts against the disk.
func TestStall_NewWriteCountsForAtMostOneInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &Handover{Local: &Local{Writes: new(WriteTimer)}}
		for age, want := range map[time.Duration]time.Duration{time.Millisecond: time.Millisecond, time.Minute: time.Second} {
			s := stall{write: new(time.Time), lasted: time.Hour}
			h.Writes.Began.Store(new(time.Now().Add(-age)))
			if h.checkStall(&s, time.Second); s.lasted != want {
				t.Errorf("a write that began %v ago counts for %v, want %v", age, s.lasted, want)
			}
		}
	})
}
