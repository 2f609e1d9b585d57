package waiters

import (
	"container/heap"
	"context"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

const (
	// maxDenials is how many requests one log entry denies.
	maxDenials = 512
	// spareDeadlines is how many deadlines of finished waits are kept before the heap
	// is cleaned up.
	spareDeadlines = 4096
)

// Waiters watches the waiting requests of one term.
type Waiters struct {
	*tenure.Tenure
	wakeups wakeups
	deny    func(context.Context, state.Deny) (denied bool, err error)
	// clone returns a copy of the state.
	clone func() *state.State
}

// New returns the waiters of a term. deny proposes a denial and reports whether it took effect, and clone copies
// the state.
func New(t *tenure.Tenure, deny func(context.Context, state.Deny) (bool, error), clone func() *state.State) *Waiters {
	return &Waiters{Tenure: t, wakeups: newWakeups(), deny: deny, clone: clone}
}

// wakeups wakes the loops that watch waiting requests: those with an owner or a
// timeout; and the one that releases many locks.
type wakeups struct{ deadlines, deadlocks, releases chan struct{} }

func newWakeups() wakeups {
	w := wakeups{make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)}
	w.send() // requests may be waiting already when the term begins
	return w
}

// send wakes the loops for waiting requests.
func (w wakeups) send() {
	timing.WakeUp(w.deadlines)
	timing.WakeUp(w.deadlocks)
}

// Applied wakes the loops for which a log entry has left something to do; value is its
// result.
func (t *Waiters) Applied(value any) {
	r, ok := value.(state.Result)
	if ok && r.Watched {
		t.wakeups.send()
	}
	if ok && r.Releasing {
		timing.WakeUp(t.wakeups.releases)
	}
}

// ContinueReleases releases locks that were too many for one log entry, so that other requests come in between.
func (t *Waiters) ContinueReleases(ctx context.Context) error {
	for {
		left := 0
		t.View(func(s *state.State) { left = s.Locks().Releasing() })
		if left > 0 {
			if _, err := t.Do(ctx, state.ContinueRelease{}); err != nil {
				return err
			}
			continue
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.wakeups.releases:
		}
	}
}

// DenyTimedOut denies requests that have waited for their timeout. The time counts from
// when this master learned of the wait, so it starts again with a new master.
func (t *Waiters) DenyTimedOut(ctx context.Context) error {
	d := &deadlines{known: map[lock.Watching]struct{}{}}
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		next := time.Hour
		if len(d.heap) > 0 {
			next = time.Until(d.heap[0].at)
		}
		timer.Reset(next)

		select {
		case <-ctx.Done():
			return nil
		case <-t.wakeups.deadlines:
			t.View(func(s *state.State) { d.addNew(s, time.Now()) })
		case <-timer.C:
			var over []lock.Watching
			t.View(func(s *state.State) { over = d.takeExpired(s.Locks(), time.Now()) })
			if err := t.denyWaits(ctx, over); err != nil {
				return err
			}
		}
	}
}

// denyWaits denies requests whose timeout is over, up to maxDenials in one log entry.
func (t *Waiters) denyWaits(ctx context.Context, over []lock.Watching) error {
	for len(over) > 0 {
		n := min(len(over), maxDenials)
		d := state.Deny{Term: t.Number, Session: uint64(over[0].Session), Lock: over[0].ID, Since: over[0].Since, Reason: reason.TimedOut}
		for _, w := range over[1:n] {
			d.More = append(d.More, state.EndedWait{Session: uint64(w.Session), Lock: w.ID, Since: w.Since})
		}
		if _, err := t.deny(ctx, d); err != nil {
			return err
		}
		over = over[n:]
	}
	return nil
}

// deadline is when the timeout of one wait is over.
type deadline struct {
	at   time.Time
	wait lock.Watching
}

// deadlines has the deadline of every wait with a timeout that the master knows of, and
// of some waits that have ended.
type deadlines struct {
	seen  uint64 // log index up to which all waits are known
	known map[lock.Watching]struct{}
	heap  deadlineHeap
}

// addNew adds the waits that began since the last call.
func (d *deadlines) addNew(s *state.State, now time.Time) {
	t := s.Locks()
	t.Watch(d.seen, func(w lock.Watching) bool {
		if _, known := d.known[w]; w.Timeout > 0 && !known {
			d.known[w] = struct{}{}
			heap.Push(&d.heap, deadline{now.Add(time.Duration(w.Timeout) * time.Millisecond), w})
		}
		return true
	})
	d.seen = s.Index()

	if len(d.heap) > 2*t.Watched()+spareDeadlines {
		d.dropEnded(t)
	}
}

// dropEnded drops the deadlines of waits that have ended.
func (d *deadlines) dropEnded(t *lock.Table) {
	kept := d.heap[:0]
	for _, x := range d.heap {
		if t.Waits(x.wait) {
			kept = append(kept, x)
		} else {
			delete(d.known, x.wait)
		}
	}
	clear(d.heap[len(kept):])
	d.heap = kept
	heap.Init(&d.heap)
}

// takeExpired removes all deadlines up to now, and returns those of their waits that have
// not ended.
func (d *deadlines) takeExpired(t *lock.Table, now time.Time) []lock.Watching {
	var over []lock.Watching
	for len(d.heap) > 0 && !d.heap[0].at.After(now) {
		x := heap.Pop(&d.heap).(deadline)
		delete(d.known, x.wait)
		if t.Waits(x.wait) {
			over = append(over, x.wait)
		}
	}
	return over
}

// deadlineHeap has the earliest deadline first.
type deadlineHeap []deadline

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h deadlineHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push and Pop implement heap.Interface.
func (h *deadlineHeap) Push(x any) { *h = append(*h, x.(deadline)) }

func (h *deadlineHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	*h = old[:len(old)-1]
	return last
}
