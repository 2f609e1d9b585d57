package lock

import (
	"slices"

	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/slab"
)

// An application that leaves an orphan in each run makes an entry each time, so there may be as many entries as locks. Each logout
// forgets the empty ones, and therefore looks only at those that can be.

// mayBeEmpty returns the entries that are new or have lost something since the last call, and those whose journal may keep them, ascending.
func (t *Table) mayBeEmpty() []uint32 {
	entries := slices.Concat(t.drained, t.retained.Due(), t.retained.WithJournal())
	for _, e := range t.retained.After(t.lastSwept) {
		entries = append(entries, e.Number)
	}
	t.drained, t.lastSwept = nil, t.retained.Last()
	slices.Sort(entries)
	return slices.Compact(entries)
}

// forgetEmptyEntries removes the entries that hold nothing and name no dirty journal, and the lockspaces that are empty then.
func (t *Table) forgetEmptyEntries() {
	var empty, spaces []uint32
	var withoutLocks []int
	for _, number := range t.mayBeEmpty() {
		if at, ok := t.findKept(number); ok && t.kept[at].locks.count == 0 {
			withoutLocks = append(withoutLocks, at)
		}
		if e := t.retained.Get(number); t.HeldByEntry(number) == 0 && !t.keepsJournal(e) {
			empty = append(empty, number)
			spaces = append(spaces, e.Lockspace)
		}
	}
	t.kept = slab.DeleteAt(t.kept, withoutLocks)
	t.retained.Remove(empty)
	for _, number := range spaces {
		t.sweepSpace(number)
	}
}

// keepsJournal reports whether an entry is needed to name a dirty journal. Of several that say that the same node used the same journal
// the newest is enough, or a node that fails again and again would fill the table.
func (t *Table) keepsJournal(e *retained.Entry) bool {
	if e.Until&retained.Journal == 0 {
		return false
	}
	all := t.retained.WithJournal()
	at, _ := slices.BinarySearch(all, e.Number)
	return !slices.ContainsFunc(all[at+1:], func(number uint32) bool {
		o := t.retained.Get(number)
		sameJournal := o.Lockspace == e.Lockspace && o.JID == e.JID
		sameUse := o.Node == e.Node && o.Replayer == e.Replayer && e.Lost == o.Lost
		return sameJournal && sameUse && e.Until&^o.Until == 0
	})
}

// EntriesBefore returns a number that all retained entries of a session exceed. It may differ between servers.
func (t *Table) EntriesBefore(s Session) uint32 {
	if o := t.session(s); o != nil {
		return o.entriesBefore
	}
	return 0
}
