package lock

import (
	"slices"
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// TestShown_CountsJobsOnce: sessions 1 and 2 hold the two slots of a job, 3 and 4 wait for both, and 5 holds another lock.
func TestShown_CountsJobsOnce(t *testing.T) {
	table, slots := opened(t, 5), names.Slots("up", 2)
	for i, name := range slots {
		for _, s := range []Session{Session(i + 1), 3, 4} {
			table.Lock(s, LockRequest{ID: ID(i + 1), Lockspace: 1, Name: []byte(name), Mode: EX})
		}
	}
	table.Lock(5, LockRequest{ID: 1, Lockspace: 1, Name: []byte("other"), Mode: EX})
	want := func(locks, waiters int) {
		t.Helper()
		clone, queued, held := table.Clone(table.retained), 0, 0
		clone.WalkQueued(func(q QueuedRequests) { queued += q.Count })
		clone.WalkHeld(func(_ Session, _ uint32, n int) { held += n })
		if gotLocks, gotWaiters := clone.Shown(); gotLocks != locks || held != locks || gotWaiters != waiters || queued != waiters {
			t.Errorf("%d locks (%d by owner) and %d waiters (%d by queue), want %d and %d", gotLocks, held, gotWaiters, queued, locks, waiters)
		}
		if err := table.Check(); err != nil {
			t.Error(err)
		}
	}
	want(3, 2)
	if table.Granted(1) != 1 || table.Granted(3) != 0 || table.UnshownIn(1, 1) != 0 || table.UnshownIn(3, 1) != 2 {
		t.Errorf("session 1 holds %d, session 3 holds %d and awaits %d", table.Granted(1), table.Granted(3), table.UnshownIn(3, 1))
	}

	for _, node := range []string{"2", "3"} {
		table.Fail(member.NodeID{Node: node, Incarnation: 1}, func(uint32) int { return retained.NoJournal })
	}
	want(3, 1)
	for owner, want := range map[Session][]string{1: slots[:1], 2: slots[1:], 3: nil, 4: slots} {
		var got []string
		table.WalkOwned(1, func(s Session, _, _ uint32) bool { return s == owner }, func(v *View) bool {
			got = append(got, string(v.Name))
			return true
		})
		if !slices.Equal(got, want) {
			t.Errorf("session %d has %q, want %q", owner, got, want)
		}
	}

	table.Close(4)
	want(3, 0)
}

// TestShown_CountsAStoppedJobOnce: session 1 gets three of four slots and gives none back. Session 3 has three locks that are no slots.
func TestShown_CountsAStoppedJobOnce(t *testing.T) {
	table, slots := opened(t, 3), names.Slots("up", 4)
	table.Lock(2, LockRequest{ID: 1, Lockspace: 1, Name: []byte(slots[3]), Mode: EX})
	for id, slot := range []int{2, 3, 0, 1} {
		table.Lock(1, LockRequest{ID: ID(id + 1), Lockspace: 1, Name: []byte(slots[slot]), Mode: EX})
	}
	for id, name := range []string{"a", "a", "b"} {
		table.Lock(3, LockRequest{ID: ID(id + 1), Lockspace: 1, Name: []byte(name), Mode: PR})
	}
	clone, held := table.Clone(table.retained), 0
	clone.WalkHeld(func(_ Session, _ uint32, n int) { held += n })
	if locks, waiters := clone.Shown(); locks != 5 || held != 5 || waiters != 0 {
		t.Errorf("%d locks (%d by owner) and %d waiters, want 5 and 0", locks, held, waiters)
	}
	for s, want := range map[Session]int{1: 1, 2: 1, 3: 3} {
		if all, inSpace := table.Granted(s), table.HeldIn(s, 1)-table.UnshownIn(s, 1); all != want || inSpace != want {
			t.Errorf("session %d holds %d locks, and %d in the lockspace, want %d", s, all, inSpace, want)
		}
	}
}
