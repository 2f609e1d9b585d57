package lock

import (
	"cmp"
	"slices"

	"lock_gulmd/server/internal/state/slab"
)

// waitRecord is what the table knows beside a lock that has an owner, and beside a queued
// request with a timeout. Most locks have none.
type waitRecord struct {
	owner   uint64
	since   uint64 // log index at which the wait began, 0 while it does not wait
	timeout uint32 // milliseconds, 0 for none
	lock    uint32
	links   slab.Links // in the list of queued requests
}

func waitLinks(w *waitRecord) *slab.Links { return &w.links }

// setWait keeps the options of a request that is about to be granted or queued.
func (t *Table) setWait(slot uint32, options WaitOptions) {
	if options == (WaitOptions{}) {
		return
	}

	at := t.locks.Get(slot).wait
	if at == 0 {
		at, _ = t.waits.Alloc()
		t.locks.Mut(slot).wait = at
	}
	w := t.waits.Mut(at)
	w.lock = slot
	w.timeout = options.Timeout
	if options.Owner != 0 {
		w.owner = options.Owner
		if l := t.locks.Get(slot); l.token != 0 {
			t.endTurns(l)
		}
	}
}

// dropWait forgets the record of a lock that is not queued.
func (t *Table) dropWait(slot uint32) {
	if at := t.locks.Get(slot).wait; at != 0 {
		t.waits.Release(at)
		t.locks.Mut(slot).wait = 0
	}
}

// watch lists a request that is being queued.
func (t *Table) watch(slot uint32) {
	at := t.locks.Get(slot).wait
	t.waits.Mut(at).since = max(t.now.index, 1)
	slab.PushBack(&t.watched, &t.waits, waitLinks, at)
}

// unwatch takes a request off the list. Its timeout does not matter any more; the owner
// stays with the lock.
func (t *Table) unwatch(slot uint32) {
	at := t.locks.Get(slot).wait
	slab.Unlink(&t.watched, &t.waits, waitLinks, at)
	w := t.waits.Mut(at)
	w.since = 0
	w.timeout = 0
	if w.owner == 0 {
		t.dropWait(slot)
	}
}

// waitOf returns what is known of a lock beside its record; the zero value for most.
func (t *Table) waitOf(l *lockRecord) waitRecord {
	if l.wait == 0 {
		return waitRecord{}
	}
	return *t.waits.Get(l.wait)
}

// Watching is one queued request with an owner or a timeout; of those for byte ranges, one
// with a timeout.
type Watching struct {
	Session Session
	ID      ID
	// Range is true for a request for a byte range.
	Range bool
	// Since is the log index at which the wait began. With Session and ID it
	// tells one wait from another.
	Since uint64
	// Owner is 0 for none, Timeout (milliseconds) 0 for none.
	Owner   uint64
	Timeout uint32
}

// Watched returns how many requests Watch would list.
func (t *Table) Watched() int { return t.watched.Count + t.ranges.Counts().Timed }

// Watch calls yield for the queued requests with an owner or a timeout that began to wait
// after a log index, newest first, until it returns false; those for byte ranges come last.
func (t *Table) Watch(after uint64, yield func(Watching) bool) {
	for at := t.watched.Tail; at != 0; {
		w := t.waits.Get(at)
		if w.since <= after {
			break
		}
		l := t.locks.Get(w.lock)
		if !yield(Watching{Session: l.session, ID: l.id, Since: w.since, Owner: w.owner, Timeout: w.timeout}) {
			return
		}
		at = w.links.Prev
	}

	for handle := range t.ranges.Timed(after) {
		r := t.ranges.Request(handle)
		if !yield(Watching{
			Session: Session(r.Owner.Session), ID: ID(r.ID), Range: true, Since: r.Since, Owner: r.Owner.Number, Timeout: r.Timeout,
		}) {
			return
		}
	}
}

// Waits reports whether a wait that Watch listed goes on. Not for clones, which have no
// index.
func (t *Table) Waits(w Watching) bool {
	if w.Range {
		handle := t.ranges.Find(uint64(w.Session), uint64(w.ID))
		return handle != 0 && t.ranges.Request(handle).Since == w.Since
	}
	slot := t.findLock(w.Session, w.ID)
	return slot != 0 && t.waitOf(t.locks.Get(slot)).since == w.Since && w.Since != 0
}

// listWatched rebuilds the list of queued requests in the order of their waits.
func (t *Table) listWatched() {
	var queued []uint32
	for at := uint32(1); at < t.waits.End(); at++ {
		if t.waits.Get(at).since != 0 {
			queued = append(queued, at)
		}
	}
	slices.SortStableFunc(queued, func(a, b uint32) int { return cmp.Compare(t.waits.Get(a).since, t.waits.Get(b).since) })
	for _, at := range queued {
		slab.PushBack(&t.watched, &t.waits, waitLinks, at)
	}
}
