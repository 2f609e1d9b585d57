package retained

import (
	"fmt"
	"maps"
	"slices"

	"lock_gulmd/server/internal/state/slab"
)

// There may be as many entries as locks. What each login, join and logout must know of them is therefore kept up to date here.

// Due returns the numbers of the entries that wait for nothing, ascending, for reading only, until the next change.
func (t *Table) Due() []uint32 { return t.due }

// WithJournal is Due for the entries that name a journal, which may have been replayed.
func (t *Table) WithJournal() []uint32 { return t.withJournal }

// After is All for the entries above a number.
func (t *Table) After(number uint32) []Entry {
	i, ok := t.find(number)
	if ok {
		i++
	}
	t.step(len(t.entries) - i)
	return t.entries[i:]
}

// In reports whether there is an entry in a lockspace.
func (t *Table) In(lockspace uint32) bool { return t.inSpace[lockspace] > 0 }

// index adds an entry to what the table derives from them.
func (t *Table) index(e *Entry) {
	t.byNode.Add(e.Node, e.Number)
	if t.inSpace == nil {
		t.inSpace = map[uint32]int{}
	}
	t.inSpace[e.Lockspace]++
	if e.Lost {
		t.lost++
	}
	if e.Until == 0 {
		t.due = with(t.due, e.Number)
	}
	if e.JID != NoJournal {
		t.withJournal = with(t.withJournal, e.Number)
	}
}

// Remove removes entries, whose numbers are ascending and exist.
func (t *Table) Remove(numbers []uint32) {
	var places []int
	for _, number := range numbers {
		at, _ := t.find(number)
		places = append(places, at)
		e := &t.entries[at]
		t.byNode.Remove(e.Node, number)
		t.inSpace[e.Lockspace]--
		if t.inSpace[e.Lockspace] == 0 {
			delete(t.inSpace, e.Lockspace)
		}
		if e.Lost {
			t.lost--
		}
	}
	t.due, t.withJournal = without(t.due, numbers), without(t.withJournal, numbers)
	t.entries = slab.DeleteAt(t.entries, places)
	if len(t.entries) == 0 {
		t.inSpace = nil
	}
}

// with adds a number to an ascending set.
func with(set []uint32, number uint32) []uint32 {
	if at, ok := slices.BinarySearch(set, number); !ok {
		return slices.Insert(set, at, number)
	}
	return set
}

// without returns the difference of two ascending sets, in the memory of the first.
func without(set, numbers []uint32) []uint32 {
	var places []int
	for _, number := range numbers {
		if at, ok := slices.BinarySearch(set, number); ok {
			places = append(places, at)
		}
	}
	return slab.DeleteAt(set, places)
}

// CountSteps is for tests. Until it is called with nil, steps counts the entries that the table hands out or looks at.
func (t *Table) CountSteps(steps *int) { t.steps = steps }

func (t *Table) step(n int) {
	if t.steps != nil {
		*t.steps += n
	}
}

// checkIndex derives everything again.
func (t *Table) checkIndex() error {
	var again Table
	for i := range t.entries {
		again.index(&t.entries[i])
	}
	if !slices.Equal(t.due, again.due) || !slices.Equal(t.withJournal, again.withJournal) || !maps.Equal(t.inSpace, again.inSpace) {
		return fmt.Errorf("the due entries, those with a journal and those of each lockspace are listed as %v, %v and %v, and are %v, %v and %v",
			t.due, t.withJournal, t.inSpace, again.due, again.withJournal, again.inSpace)
	}
	return nil
}
