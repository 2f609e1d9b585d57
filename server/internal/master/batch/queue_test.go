package batch

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

func push(t *testing.T, q *queue, node string, g state.Group) {
	t.Helper()
	if err := q.push(t.Context(), node, g, func() {}); err != nil {
		t.Fatal(err)
	}
}

// takeApplied takes the requests for an entry that is applied at once.
func takeApplied(q *queue, limit int) []state.Group {
	b := take(q, limit)
	q.applied(b)
	return b.groups
}

func take(q *queue, limit int) (b batch) {
	q.take(&b, limit)
	return b
}

// TestQueue_KeepsOrder: each request comes out once, those of a session in the order in
// which they went in, also if a group is split.
func TestQueue_KeepsOrder(t *testing.T) {
	q := newQueue(1000, 2)
	push(t, q, "n1", rigtest.Group(1, 1, 6))
	push(t, q, "n2", rigtest.Group(2, 1, 2*turn+2))
	push(t, q, "n1", rigtest.Group(1, 6, 7))
	push(t, q, "n1", rigtest.Group(3, 1, 4))

	got := map[uint64][]uint64{}
	for groups := takeApplied(q, 8); groups != nil; groups = takeApplied(q, 8) {
		n := 0
		for _, g := range groups {
			for _, r := range g.Requests {
				got[g.Session] = append(got[g.Session], r.Seq)
				n++
			}
		}
		if n > 8 {
			t.Errorf("an entry carries %d requests, more than 8", n)
		}
	}

	for session, last := range map[uint64]int{1: 6, 2: 2*turn + 1, 3: 3} {
		var want []uint64
		for seq := 1; seq <= last; seq++ {
			want = append(want, uint64(seq))
		}
		if !slices.Equal(got[session], want) {
			t.Errorf("requests of session %d came out as %v", session, got[session])
		}
	}
	if q.length != 0 || len(q.nodes) != 0 {
		t.Errorf("the empty queue holds %d requests of %d nodes", q.length, len(q.nodes))
	}
}

// TestQueue_BusyNodeDelaysOthersByOneTurn: a request of a quiet node is in the next
// entry, however much another node has queued in many sessions; so is one of a quiet
// session of the busy node after one turn of each other session.
func TestQueue_BusyNodeDelaysOthersByOneTurn(t *testing.T) {
	q := newQueue(1<<16, 2)
	for session := range uint64(48) {
		push(t, q, "busy", rigtest.Group(session+1, 1, 1025))
	}
	push(t, q, "quiet", rigtest.Group(100, 1, 2))
	push(t, q, "busy", rigtest.Group(101, 1, 2))

	entryWith := func(session uint64) int {
		for entry := 1; ; entry++ {
			groups := takeApplied(q, 512)
			if groups == nil {
				t.Fatalf("session %d is in no entry", session)
			}
			if slices.ContainsFunc(groups, func(g state.Group) bool { return g.Session == session }) {
				return entry
			}
		}
	}
	if n := entryWith(100); n != 1 {
		t.Errorf("the quiet node's request is in entry %d, want 1", n)
	}
	if n := entryWith(101); n > 48*turn/512 {
		t.Errorf("the quiet session's request is %d entries later", n)
	}
}

// TestQueue_EntriesInFlightLeaveRoomForOtherNodes: a node has requests in two entries at most before one
// of them is applied; others need not wait for that.
func TestQueue_EntriesInFlightLeaveRoomForOtherNodes(t *testing.T) {
	q := newQueue(1<<16, 2)
	push(t, q, "busy", rigtest.Group(1, 1, 1001))
	first := take(q, 64)
	take(q, 64)
	push(t, q, "busy", rigtest.Group(2, 1, 2))
	if b := take(q, 64); b.groups != nil {
		t.Errorf("requests of a node are in a third entry: %v", b.groups)
	}

	push(t, q, "quiet", rigtest.Group(3, 1, 2))
	if b := take(q, 64); len(b.groups) != 1 || b.groups[0].Session != 3 {
		t.Errorf("the quiet node's entry carries %v", b.groups)
	}
	q.applied(first)
	if b := take(q, 64); len(b.groups) != 1 || b.groups[0].Session != 1 {
		t.Errorf("after the first entry is applied, the next one carries %v", b.groups)
	}
}

// TestQueue_FullQueueAdmitsQuietSessions: a session that fills the queue waits until its
// own requests are taken; one that has none queued does not wait.
func TestQueue_FullQueueAdmitsQuietSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(100, 2)
		push(t, q, "n1", rigtest.Group(1, 1, 65))
		push(t, q, "n1", rigtest.Group(1, 65, 129))
		waits := make(chan error, 1)
		go func() { waits <- q.push(context.Background(), "n1", rigtest.Group(1, 129, 140), func() {}) }()
		synctest.Wait()
		if len(waits) > 0 {
			t.Fatal("a session with a full queue does not wait")
		}

		push(t, q, "n2", rigtest.Group(2, 1, 2))
		push(t, q, "n1", rigtest.Group(3, 1, 2))
		for q.length > 0 {
			takeApplied(q, 8)
			synctest.Wait()
		}
		if err := <-waits; err != nil {
			t.Error(err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		push(t, q, "n1", rigtest.Group(1, 1, 101))
		cancel()
		if err := q.push(ctx, "n1", rigtest.Group(1, 1, 2), func() {}); err == nil {
			t.Error("a request is queued in a full queue")
		}
	})
}

// TestQueue_ConfirmationsCountAsRequests: groups without requests cannot make an entry
// too large for the log. Such an entry would end the term, and any node could cause it.
func TestQueue_ConfirmationsCountAsRequests(t *testing.T) {
	q := newQueue(1000, 2)
	for i := range 500 {
		push(t, q, "n1", state.Group{Session: 1, Confirmed: uint64(i)})
	}
	if n := len(takeApplied(q, 8)); n > 8 {
		t.Errorf("an entry carries %d groups", n)
	}
}
