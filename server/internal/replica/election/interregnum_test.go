package election

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// c has a slow disk. It has granted the first pre-vote, and the vote has waited for it.
func TestBallot_LeavesOutAServerThatVotesLate(t *testing.T) {
	grant, refusal := vote{true, answerNote{Silent: time.Hour}}, vote{false, answerNote{Silent: time.Hour}}
	for what, test := range map[string]struct {
		inTime, down, off, allSlow, masterSince, stalled bool
		// votes answer the next pre-vote; c is silent without a second one.
		votes  []vote
		cFirst bool
		absent []string
		waits  bool
	}{
		"it is silent":           {votes: []vote{grant}, absent: []string{"c"}},
		"it grants":              {votes: []vote{grant, grant}, cFirst: true, absent: []string{"c"}},
		"it refuses":             {votes: []vote{grant, refusal}, cFirst: true, waits: true},
		"it has voted in time":   {inTime: true, votes: []vote{grant, grant}},
		"it was down":            {down: true, votes: []vote{grant, grant}},
		"it was off all along":   {off: true, votes: []vote{grant, grant}},
		"all disks are slow":     {allSlow: true, votes: []vote{grant, grant}},
		"a trusted majority":     {stalled: true, votes: []vote{{true, answerNote{Trusted: true, Stalled: true}}, grant}},
		"there was a master":     {masterSince: true, votes: []vote{grant, grant}},
		"the other one needs it": {votes: []vote{{true, answerNote{Silent: time.Hour, Unproven: true}}, grant}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := candidate(test.stalled)
			if test.allSlow {
				s.pace.NoteVoteWrite(s.cfg.ElectionTimeout)
			}
			s.plan = plan{term: 7, kind: electComplete, granters: map[string]storage.StartID{"b": {}, "c": {}}}
			if test.off {
				delete(s.plan.granters, "c")
			}
			first := s.vote(&raft.RequestVoteRequest{Term: 7}, otherTwo, 3)
			go first.answer("b", grant.note, true, nil)
			if test.inTime {
				go first.answer("c", grant.note, true, nil)
			}
			if test.down {
				first.miss("c")
			}
			if time.Sleep(2 * s.cfg.ElectionTimeout); test.masterSince {
				s.standing.confirm()
			}
			first.expire()

			began, next := time.Now(), s.preVote(&raft.RequestPreVoteRequest{Term: 8}, otherTwo, 3)
			for i := range test.votes {
				if test.cFirst {
					i = 1 - i
				}
				go next.answer(otherTwo[i].Name, test.votes[i].note, test.votes[i].granted, nil)
				synctest.Wait()
			}
			<-next.decided
			_, until := s.waiting()
			if waits := !until.IsZero(); waits != test.waits || !waits && !slices.Equal(next.plan.absent, test.absent) || time.Since(began) > 0 {
				t.Errorf("%s: after %v it misses %v, and waits: %v", what, time.Since(began), next.plan.absent, waits)
			}
		})
	}
}
