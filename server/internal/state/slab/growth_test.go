package slab

import "testing"

// counted counts how often it is hashed.
type counted struct {
	key    uint64
	hashes *int
}

func (c *counted) Hash() uint32 {
	*c.hashes++
	return uint32(Mix64(c.key))
}

func TestIndex_GrowsInSmallSteps(t *testing.T) {
	const records, perEntry = 250_000, 1000
	var a Arena[counted]
	var x, built Index
	hashes := 0
	for i := range uint64(records) {
		if i%perEntry == 0 {
			hashes = 0
		}
		slot, c := a.Alloc()
		*c = counted{i, &hashes}
		if Insert(&x, &a, slot); hashes > 2*splitAt {
			t.Fatalf("%d insertions up to number %d hashed %d records", perEntry, i, hashes)
		}
	}
	same := func(a, b *counted) bool { return a.key == b.key }
	if !Build(&built, &a, NewSorter(records), same) {
		t.Fatal("Build finds a duplicate")
	}
	a.Mut(records).key = 7
	if Build(new(Index), &a, NewSorter(records), same) {
		t.Error("Build misses a duplicate")
	}
	a.Mut(records).key = records - 1

	for slot := uint32(1); slot <= records; slot += 3 {
		Remove(&x, &a, slot)
		Remove(&built, &a, slot)
		a.Release(slot)
	}
	for _, index := range []*Index{&x, &built} {
		if err := CheckIndex(index, &a); err != nil {
			t.Error(err)
		}
	}
}
