//go:build e2e

package election

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// stallFor delays all further requests, and counts them.
func (s *scripted) stallFor(d time.Duration) *atomic.Int32 {
	var begun atomic.Int32
	s.cfg.Send = func(string, any) error {
		begun.Add(1)
		time.Sleep(d)
		return nil
	}
	return &begun
}

func TestHeartbeat_IsReportedAsAnsweredOnlyWithinTheLease(t *testing.T) {
	for name, c := range map[string]struct {
		note answerNote
		// age is that of the term at the last answer.
		age time.Duration
	}{"since the last answer": {trustedNote, time.Minute}, "since the term began, if none has counted": {doubtfulNote, 0}} {
		withScripted(t, func(t *testing.T, s *scripted) {
			<-s.send("b", 0, c.note)
			time.Sleep(c.age)
			<-s.send("b", 0, c.note)
			const stall = 10 * time.Second
			begun, began := s.stallFor(stall), time.Now()
			var covered time.Duration
			for time.Since(began) < stall {
				covered = time.Since(began)
				if !<-s.send("b", 0, c.note) {
					t.Errorf("%s: a heartbeat has failed after %v", name, time.Since(began))
				}
			}
			// raft's own lease follows the last report.
			if ends := covered + s.cfg.LeaderLease; ends > s.Pace().Lease() || ends < s.Pace().Lease()*3/4 {
				t.Errorf("%s: the leader stays for %v, want up to %v", name, ends, s.Pace().Lease())
			}
			if begun.Load() != 1 {
				t.Errorf("%s: %d heartbeats were under way at once", name, begun.Load())
			}
		})
	}
}

func TestHeartbeat_OfANewTermIsSentBesideAnOverdueOne(t *testing.T) {
	withScripted(t, func(t *testing.T, s *scripted) {
		<-s.send("b", 0, trustedNote)
		begun := s.stallFor(time.Second)
		<-s.send("b", 0, trustedNote)
		must(t, s.AppendEntries("b", "", &raft.AppendEntriesRequest{Term: scriptedTerm + 1}, new(raft.AppendEntriesResponse)))
		if time.Sleep(2 * time.Second); begun.Load() != 2 {
			t.Errorf("%d heartbeats were sent in two terms", begun.Load())
		}
	})
}

// raft would count an invented answer for a majority, or take it for a matching log.
func TestTransport_InventsAnswersOnlyToHeartbeats(t *testing.T) {
	for name, args := range map[string]*raft.AppendEntriesRequest{
		"first entry":    {Term: scriptedTerm, Entries: []*raft.Log{{Index: 1, Term: scriptedTerm}}},
		"previous entry": {Term: scriptedTerm, PrevLogEntry: 1},
		"commit index":   {Term: scriptedTerm, LeaderCommitIndex: 1},
	} {
		withScripted(t, func(t *testing.T, s *scripted) {
			<-s.send("b", 0, trustedNote)
			s.stallFor(time.Second)
			must(t, s.AppendEntries("b", "", args, new(raft.AppendEntriesResponse)))
			if s.requests.Load() != 2 {
				t.Errorf("%s: answered before the follower has got it", name)
			}
			time.Sleep(2 * time.Second)
		})
	}
}

func TestTransport_FailedGreetingHoldsEntriesBackUntilTheFollowerAnswers(t *testing.T) {
	withScripted(t, func(t *testing.T, s *scripted) {
		var sent atomic.Int32
		s.cfg.Send = func(string, any) error {
			if sent.Add(1) == 1 {
				return errors.New("lost")
			}
			return nil
		}
		held := s.send("b", 3, trustedNote)
		if time.Sleep(time.Second); len(held) > 0 || s.requests.Load() > 0 {
			t.Fatalf("raft has got %d results, and the follower %d requests", len(held), s.requests.Load())
		}
		<-s.send("b", 0, trustedNote)
		if <-held {
			t.Error("the entry counts although it was not sent")
		}
		if !<-s.send("b", 3, trustedNote) {
			t.Error("the repeated entry does not count")
		}
	})
}
