//go:build e2e

package election

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The server that refuses may have entries that the candidate lacks.
func TestBallot_GivesWayToARefusalBesideASilentServer(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s := candidate(false)
			s.pace.Adapt(delay)
			b := s.preVote(&raft.RequestPreVoteRequest{Term: 7}, []Peer{{"b"}, {"c"}, {"d"}, {"e"}}, 5)
			for name, granted := range map[string]bool{"b": false, "c": true, "d": true} {
				go b.answer(name, answerNote{Silent: time.Hour}, granted, nil)
			}
			<-b.decided
			want := headStart * max(s.cfg.ElectionTimeout, s.pace.Allowed())
			if _, until := s.waiting(); time.Until(until) != want {
				t.Errorf("with delays of %v it gives way for %v, want %v", delay, time.Until(until), want)
			}
		})
	}
}
