package byterange

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func numbered(n int) File { return File{Lockspace: 1, Name: fmt.Append(nil, n)} }

func TestRetain_TouchesNoRange(t *testing.T) {
	for _, match := range []func(File) bool{nil, func(f File) bool { return f.Name[0] == '0' }} {
		table, at := &Table{}, &Step{Room: -1}
		for i := range uint64(1000) {
			table.Lock(at, Request{Owner: Owner{Session: 1}, File: numbered(int(i % 2)), Span: Span{i, i, Write}})
		}
		before := table.Clone() // a page is copied before it is written
		n := table.Retain(at, 1, 1, match)
		for slot := uint32(1); slot < table.ranges.End(); slot++ {
			if table.ranges.Get(slot) != before.ranges.Get(slot) {
				t.Fatalf("the page of range %d was written", slot)
			}
		}
		if err := table.Check(at.Token); err != nil || n < 500 || table.HeldByEntry(1) != n || table.Held(1) != 1000-n {
			t.Errorf("%d retained, the entry has %d, the session %d: %v", n, table.HeldByEntry(1), table.Held(1), err)
		}
	}
}

// reversed restores a table with other slots and lists.
func reversed(t *testing.T, table *Table, token uint64) *Table {
	t.Helper()
	var files []FileState
	for f := range table.Walk() {
		files = append(files, FileState{f.File, slices.Clone(f.Ranges), slices.Clone(f.Waits)})
	}
	var r Restore
	for _, f := range slices.Backward(files) {
		if err := r.Add(&f); err != nil {
			t.Fatal(err)
		}
	}
	again, err := r.Finish(token)
	if err != nil {
		t.Fatal(err)
	}
	return again
}

// collidingOwners returns two numbers whose owners in session 1 have the same hash.
func collidingOwners() []uint64 {
	seen := map[uint32]uint64{}
	for n := uint64(1); ; n++ {
		h := Owner{Session: 1, Number: n}.hash()
		if seen[h] != 0 {
			return []uint64{seen[h], n}
		}
		seen[h] = n
	}
}

func TestReleaseSome_SameAfterRestore(t *testing.T) {
	owners := append(collidingOwners(), 1, 2)
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		request := func(session uint64) Request {
			start := random.Uint64N(60)
			return Request{
				Owner: Owner{Session: session, Number: owners[random.IntN(len(owners))]}, File: numbered(random.IntN(6)),
				Span: Span{start, start + random.Uint64N(2*session*session), Kind(random.IntN(2))}, Wait: true, ID: random.Uint64(),
			}
		}
		table, at := &Table{}, Step{Room: -1}
		for i := range uint64(150) {
			table.Lock(&at, request(1+i/120))
		}
		table.Retain(&at, 1, 1, nil)
		for table.HeldByEntry(1) > 0 {
			at.Grants = nil
			twin, twinAt, r := reversed(t, table, at.Token), at, request(3)
			step := func(x *Table, at *Step) {
				x.ReleaseInWay(at, r.Owner, r.File, r.Span, Position{}, 2, func(uint32) bool { return true })
				x.Lock(at, r)
				x.ReleaseSome(at, []uint32{1}, 3)
			}
			step(table, &at)
			step(twin, &twinAt)
			if err := table.Check(at.Token); err != nil || table.Digest() != twin.Digest() || !slices.Equal(at.Grants, twinAt.Grants) {
				t.Fatalf("seed %d: the tables differ, with grants %v and %v: %v", seed, at.Grants, twinAt.Grants, err)
			}
		}
		if len(table.due) > 0 {
			t.Fatalf("seed %d: the order of a finished release is kept", seed)
		}
	}
}
