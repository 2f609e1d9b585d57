package election

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestBallot_PreVote(t *testing.T) {
	const uncommitted, hasty = "list not committed, ", "level 4, "
	long, short := time.Hour, time.Second
	trusted := vote{true, answerNote{Trusted: true, Silent: long}}
	doubtful := vote{true, answerNote{Silent: long}}
	busy := vote{true, answerNote{Trusted: true, Silent: short}}
	refuses := vote{false, answerNote{Trusted: true}}
	moved := vote{true, answerNote{Silent: long, Unproven: true}}
	absent := vote{}
	tests := []struct {
		name  string
		self  bool // the candidate is trusted
		votes []vote
		won   bool
		kind  electionKind
		waits bool
	}{
		{"trusted majority", true, []vote{trusted, absent}, true, electNormal, false},
		{"trusted majority of five", true, []vote{trusted, trusted, absent, refuses}, true, electNormal, false},
		{"doubtful candidate and all", false, []vote{trusted, trusted}, true, electComplete, false},
		{"all doubtful", false, []vote{doubtful, doubtful}, true, electComplete, false},
		{"a better log elsewhere", true, []vote{doubtful, refuses}, false, electNormal, true},
		{"one absent for long", true, []vote{doubtful, absent}, true, electDoubt, false},
		{"doubtful candidate, one absent", false, []vote{trusted, absent}, true, electDoubt, false},
		{"one absent, the other kept a master lately", false, []vote{busy, absent}, false, electNormal, true},
		{"no majority", true, []vote{absent, absent}, false, electNormal, true},
		{"four of five", false, []vote{doubtful, doubtful, doubtful, absent}, true, electComplete, false},
		{"four of five, one has kept a master lately", false, []vote{busy, doubtful, doubtful, absent}, true, electComplete, false},
		{"four of five, a better log on the fifth", false, []vote{doubtful, doubtful, doubtful, refuses}, false, electNormal, true},
		{"three of four", false, []vote{doubtful, doubtful, absent}, true, electComplete, false},
		{"three of four, a disk from another machine", false, []vote{doubtful, moved, absent}, false, electNormal, true},
		{"both", false, []vote{doubtful}, true, electComplete, false},
		{uncommitted + "three of four", false, []vote{doubtful, doubtful, absent}, true, electDoubt, false},
		{uncommitted + "all four", false, []vote{doubtful, doubtful, doubtful}, true, electComplete, false},
		{uncommitted + "four of five", false, []vote{doubtful, doubtful, doubtful, absent}, true, electComplete, false},
		{uncommitted + "both", false, []vote{doubtful}, true, electDoubt, false},
		{hasty + "three of four", false, []vote{doubtful, doubtful, absent}, true, electDoubt, false},
		{hasty + "all four", false, []vote{doubtful, doubtful, doubtful}, true, electComplete, false},
		{hasty + "four of five", false, []vote{doubtful, doubtful, doubtful, absent}, true, electComplete, false},
		{hasty + "both", false, []vote{doubtful}, true, electComplete, false},
		{"two of five absent", true, []vote{trusted, doubtful, absent, absent}, true, electDoubt, false},
		{"one absent, a disk from another machine", true, []vote{moved, absent}, false, electNormal, true},
		{"all, one disk from another machine", true, []vote{moved, doubtful}, true, electComplete, false},
		{"both, one disk from another machine", true, []vote{moved}, false, electNormal, false},
		{"a majority beside a disk from another machine", true, []vote{doubtful, doubtful, moved, absent}, true, electComplete, false},
		{"three of five absent", true, []vote{trusted, absent, absent, absent}, false, electNormal, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Standing{keeper: NoMark{}, confirmed: time.Now(), mark: Mark{Trusted: tt.self, Term: 6}}
				s.ServersCommitted.Store(!strings.HasPrefix(tt.name, uncommitted))
				s.ChangesWait.Store(!strings.HasPrefix(tt.name, hasty))
				all := newBallots(testConfig(), s, func() int { return 3 })
				time.Sleep(time.Minute) // the candidate has heard of no master either
				var b *ballot
				for range 2 { // the first one only finds out that the term must be higher
					var others []Peer
					for i := range tt.votes {
						others = append(others, Peer{Name: fmt.Sprint("lk", i+2)})
					}
					args := &raft.RequestPreVoteRequest{Term: max(7, all.jump.term+1)}
					for i, v := range tt.votes {
						b = all.preVote(args, others, len(others)+1)
						switch {
						case v == absent:
							b.miss(others[i].Name)
						default:
							go b.answer(others[i].Name, v.note, v.granted, nil)
						}
					}
					synctest.Wait()
				}
				if b.won != tt.won || b.won && b.plan.kind != tt.kind {
					t.Errorf("won: %v, kind %d", b.won, b.plan.kind)
				}
				if awaited, _ := all.waiting(); len(awaited) > 0 != tt.waits {
					t.Errorf("the election waits for %v", awaited)
				}
				if jumps := tt.kind == electDoubt || len(tt.votes) == 3; b.won && jumps != (b.plan.term > 6+DoubtJump) {
					t.Errorf("term %d is won", b.plan.term)
				}
				time.Sleep(time.Minute) // the ballots' timers
			})
		})
	}
}

// testConfig has the defaults of package replica.
func testConfig() Config {
	return Config{
		Log: slog.New(slog.DiscardHandler), Expiry: func() time.Duration { return 6 * time.Second },
		HeartbeatTimeout: 600 * time.Millisecond, ElectionTimeout: time.Second, LeaderLease: time.Second,
	}
}
