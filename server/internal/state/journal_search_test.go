package state_test

import (
	"slices"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// TestSearch_journals goes through everything that three machines with one file system can do,
// in every order, from the shortest on. In each state no two write into one journal; what a
// failed node held is not granted before its journal is replayed, and passed only by the node
// that replays; the servers know which journals are dirty; and the world can be mended.
func TestSearch_journals(t *testing.T) {
	for name, policy := range map[string]retained.Policy{"fence": retained.PolicyFence, "manual": retained.PolicyManual} {
		t.Run(name, func(t *testing.T) {
			searchAll(t, (*journalWorld).recovers, newJournalWorld(realApply, policy, true), newJournalWorld(realApply, policy, false))
		})
	}
}

// reported is a fault in how a request is taken.
func reported(op state.Op, change func(*state.State, *state.Group)) apply {
	return func(s *state.State, c state.Command) state.Result {
		if b, ok := c.(*state.Batch); ok && b.Groups[0].Requests[0].Op == op {
			change(s, &b.Groups[0])
		}
		return realApply(s, c)
	}
}

// otherMounter returns a session that works in lockspace 1 and is not the given one, 0 if
// there is none.
func otherMounter(s *state.State, session uint64) uint64 {
	sp, _ := s.Journals().Space(1)
	i := slices.IndexFunc(sp.Mounts, func(m journal.Mount) bool {
		return m.State == journal.Mounted && !m.Spectator && m.Session != session
	})
	if i < 0 {
		return 0
	}
	return sp.Mounts[i].Session
}

// replayedTwice hands a journal out to two nodes.
func replayedTwice(s *state.State, c state.Command) state.Result {
	r := realApply(s, c)
	for _, e := range r.Journals {
		if other := otherMounter(s, e.Session); e.Kind == journal.EventRecover && other != 0 {
			e.Session = other
			r.Journals = append(r.Journals, e)
		}
	}
	return r
}

// passExpired grants recoveries what is held by nodes that are not fenced.
func passExpired(s *state.State, c state.Command) state.Result {
	r := realApply(s, c)
	for i := range r.Replies {
		if r.Replies[i].Reason == reason.TryFailed {
			r.Replies[i].Reply = lock.Reply{Outcome: lock.Granted, Mode: lock.EX}
		}
	}
	return r
}

// TestSearch_findsJournals: the search finds the faults that it is there to find.
func TestSearch_findsJournals(t *testing.T) {
	for _, fault := range []planted{
		{"released at the fence", clearing(func(s *state.State, c state.FenceSucceeded) {
			for jid := range diskJournals {
				s.Retained().JournalReplayed(1, jid)
			}
		}), "before journal"},
		{"released at the withdrawal", func(s *state.State, c state.Command) state.Result {
			r := realApply(s, c)
			if b, ok := c.(*state.Batch); ok && b.Groups[0].Requests[0].Op == state.OpWithdraw {
				s.Retained().AllReplayed(1)
				s.Locks().ReleaseRetained()
				r.Events = append(r.Events, s.Locks().TakeEvents()...)
			}
			return r
		}, "before journal"},
		{"two replay a journal", replayedTwice, "write into journal"},
		{"handed out at expiry", clearing(func(s *state.State, c state.Expire) { s.Retained().FenceSucceeded(c.Node) }), "write into journal"},
		{"clean when the replayer unmounts", reported(state.OpUnmount, func(s *state.State, g *state.Group) {
			sp, _ := s.Journals().Space(1)
			for jid := range sp.Journals {
				s.Journals().Recovered(1, g.Session, jid, "")
			}
		}), "before journal"},
		{"a withdrawal is an unmount", reported(state.OpWithdraw, func(_ *state.State, g *state.Group) {
			g.Requests[0].Op = state.OpUnmount
		}), "taken for dirty: false"},
		{"a failed replay is one", reported(state.OpRecovered, func(_ *state.State, g *state.Group) {
			g.Requests[0].Value = nil
		}), "before journal"},
		{"a report of any node is believed", reported(state.OpRecovered, func(s *state.State, g *state.Group) {
			sp, _ := s.Journals().Space(1)
			if r := sp.Journals[g.Requests[0].JID].Replayer; r != 0 {
				g.Session = r
				g.Requests[0].Seq = s.Applied(r) + 1
			}
		}), "before journal"},
		{"a recovery passes what an expired node holds", passExpired, "passes what it may not"},
	} {
		n, err := search(5000, nil, newJournalWorld(fault.apply, 0, true), newJournalWorld(fault.apply, 0, false))
		if err == nil || !strings.Contains(err.Error(), fault.want) {
			t.Errorf("%s: %d states, %v", fault.name, n, err)
		}
	}
}
