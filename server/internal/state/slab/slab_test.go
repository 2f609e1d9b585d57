package slab

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// item is a record that stands in a tree, a list and an index.
type item struct {
	key   uint64
	sum   uint64 // of the keys in its subtree
	tree  TreeLinks
	links Links
}

func (i *item) Hash() uint32      { return uint32(i.key % 50) } // many are the same
func (i *item) ofList() *Links    { return &i.links }
func sameKey(a, b *item) bool     { return a.key == b.key }
func (i *item) has(k uint64) bool { return i.key == k }

type byKey struct{}

func (byKey) Links(i *item) *TreeLinks { return &i.tree }
func (byKey) Before(a, b *item) bool   { return a.key < b.key }

func (byKey) Sum(i, left, right *item) {
	i.sum = i.key
	for _, child := range [...]*item{left, right} {
		if child != nil {
			i.sum += child.sum
		}
	}
}

func keysOf(a *Arena[item], slots []uint32) []uint64 {
	keys := make([]uint64, 0, len(slots))
	for _, slot := range slots {
		keys = append(keys, a.Get(slot).key)
	}
	return keys
}

// TestRecords adds and removes random records, and compares tree, list, index and clones with a
// plain list.
func TestRecords(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))
	var a, clone Arena[item]
	var x Index
	var l List
	var root, cloneRoot uint32
	var want, cloneWant []uint64 // in order of arrival
	tree := Tree[item, byKey]{Nodes: &a}

	for step := range 20_000 {
		key := uint64(1 + rng.IntN(700))
		slot := Find(&x, &a, (&item{key: key}).Hash(), func(i *item) bool { return i.has(key) })
		if (slot != 0) != slices.Contains(want, key) {
			t.Fatalf("step %d: key %d is in slot %d", step, key, slot)
		}
		if slot == 0 {
			slot, r := a.Alloc()
			if *r != (item{}) {
				t.Fatalf("step %d: a new record is %+v", step, *r)
			}
			r.key = key
			Insert(&x, &a, slot)
			PushBack(&l, &a, (*item).ofList, slot)
			root = tree.Insert(root, slot)
			want = append(want, key)
		} else {
			Remove(&x, &a, slot)
			Unlink(&l, &a, (*item).ofList, slot)
			root = tree.Remove(root, slot)
			a.Release(slot)
			want = slices.DeleteFunc(want, func(k uint64) bool { return k == key })
		}

		if step%500 == 0 {
			clone, cloneRoot, cloneWant = a.Clone(), root, slices.Sorted(slices.Values(want))
		}
		if step%50 != 0 {
			continue
		}
		listed, err := Members(&l, &a, (*item).ofList)
		if err != nil || !slices.Equal(keysOf(&a, listed), want) || !slices.Equal(slices.Collect(Slots(l, &a, (*item).ofList)), listed) {
			t.Fatalf("step %d: the list has %v, want %v: %v", step, keysOf(&a, listed), want, err)
		}
		sorted, err := CheckTree(tree, root)
		if err != nil || !slices.Equal(keysOf(&a, sorted), slices.Sorted(slices.Values(want))) {
			t.Fatalf("step %d: the tree has %v: %v", step, keysOf(&a, sorted), err)
		}
		old, err := CheckTree(Tree[item, byKey]{Nodes: &clone}, cloneRoot)
		if err != nil || !slices.Equal(keysOf(&clone, old), cloneWant) {
			t.Fatalf("step %d: the clone changed: %v", step, err)
		}
		if err := CheckIndex(&x, &a); err != nil || a.Used() != len(want) {
			t.Fatalf("step %d: %d records, want %d: %v", step, a.Used(), len(want), err)
		}
	}
}

// fill returns an arena with a record for each key, and their slots.
func fill(keys ...uint64) (a *Arena[item], slots []uint32) {
	a = &Arena[item]{}
	for _, key := range keys {
		slot, r := a.Alloc()
		r.key = key
		slots = append(slots, slot)
	}
	return a, slots
}

func numbers(n int) []uint64 {
	keys := make([]uint64, n)
	for i := range keys {
		keys[i] = uint64(i + 1)
	}
	return keys
}

// TestTree_removeAll removes few and many slots.
func TestTree_removeAll(t *testing.T) {
	for _, every := range []int{1, 2, 5, 50, 300} {
		a, slots := fill(numbers(1000)...)
		tree := Tree[item, byKey]{Nodes: a}
		root := tree.Build(slots)
		var gone, rest []uint32
		for i, slot := range slots {
			if i%every == 0 {
				gone = append(gone, slot)
			} else {
				rest = append(rest, slot)
			}
		}
		if got, err := CheckTree(tree, tree.RemoveAll(root, gone)); err != nil || !slices.Equal(got, rest) {
			t.Errorf("every %d: %d slots left, want %d: %v", every, len(got), len(rest), err)
		}
	}
}

// TestBuild builds an index in bulk, and notices a record that is there twice.
func TestBuild(t *testing.T) {
	for _, c := range []struct {
		keys []uint64
		ok   bool
	}{{nil, true}, {numbers(1000), true}, {append(numbers(1000), 500), false}, {[]uint64{7, 7}, false}} {
		a, _ := fill(c.keys...)
		var x Index
		if ok := Build(&x, a, NewSorter(len(c.keys)), sameKey); ok != c.ok {
			t.Errorf("%d records: %v", len(c.keys), ok)
		} else if err := CheckIndex(&x, a); ok && err != nil {
			t.Errorf("%d records: %v", len(c.keys), err)
		}
	}
}

// TestCheck_notices damages a tree, a list and an index.
func TestCheck_notices(t *testing.T) {
	for name, damage := range map[string]func(a *Arena[item], l *List, x *Index){
		"key":         func(a *Arena[item], _ *List, _ *Index) { a.Mut(3).key = 99 },
		"sum":         func(a *Arena[item], _ *List, _ *Index) { a.Mut(3).sum++ },
		"height":      func(a *Arena[item], _ *List, _ *Index) { a.Mut(3).tree.Height++ },
		"link":        func(a *Arena[item], _ *List, _ *Index) { a.Mut(3).links.Prev = 1 },
		"circle":      func(a *Arena[item], _ *List, _ *Index) { a.Mut(5).links.Next = 1 },
		"tail":        func(_ *Arena[item], l *List, _ *Index) { l.Tail = 2 },
		"lost record": func(_ *Arena[item], _ *List, x *Index) { x.parts[0].slots[3] = 0 },
		"tag":         func(_ *Arena[item], _ *List, x *Index) { x.parts[0].tags[slices.Index(x.parts[0].slots, 3)]++ },
		"index count": func(_ *Arena[item], _ *List, x *Index) { x.used++ },
	} {
		a, slots := fill(1, 2, 3, 4, 5)
		var l List
		var x Index
		for _, slot := range slots {
			PushBack(&l, a, (*item).ofList, slot)
			Insert(&x, a, slot)
		}
		tree := Tree[item, byKey]{Nodes: a}
		root := tree.Build(slots)
		check := func() bool {
			_, inTree := CheckTree(tree, root)
			_, inList := Members(&l, a, (*item).ofList)
			return inTree == nil && inList == nil && CheckIndex(&x, a) == nil
		}
		if !check() {
			t.Fatal("the undamaged records are refused")
		}
		if damage(a, &l, &x); check() {
			t.Errorf("%s: not noticed", name)
		}
	}
}

func TestSorter(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))
	for _, n := range []int{0, 1, 100, 5000} {
		for _, lowest := range []uint{0, 20} {
			s := NewSorter(n)
			var want []Keyed
			for i := range n {
				k := Keyed{rng.Uint64() >> (i % 60), uint32(i)}
				s.Add(k.Key, k.Slot)
				want = append(want, k)
			}
			slices.SortStableFunc(want, func(a, b Keyed) int {
				if a.Key>>lowest < b.Key>>lowest {
					return -1
				}
				return int(min(a.Key>>lowest-b.Key>>lowest, 1))
			})
			if got := s.Sort(lowest); !slices.Equal(got, want) {
				t.Errorf("%d keys without %d bits are out of order", n, lowest)
			}
			if s.Clear(); len(s.Sort(lowest)) > 0 {
				t.Error("keys are left after Clear")
			}
		}
	}
}

type number int

func (n number) Before(o number) bool { return n < o }

func TestHeap(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))
	var h Heap[number]
	var want []number
	for range 5000 {
		if rng.IntN(5) < 3 || len(want) == 0 {
			n := number(rng.IntN(100))
			h.Push(n)
			want = append(want, n)
			slices.Sort(want)
			continue
		}
		if got := h.Pop(); got != want[0] {
			t.Fatalf("got %d, want %d", got, want[0])
		}
		if want = want[1:]; h.Len() != len(want) {
			t.Fatalf("%d values, want %d", h.Len(), len(want))
		}
	}
}

type member struct{ key, value int }

func (m member) OrderedKey() int { return m.key }

// TestOrdered compares with a plain list.
func TestOrdered(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))
	var o Ordered[int, member]
	var want []member
	for step := range 10_000 {
		m := member{1 + rng.IntN(60), step}
		at := slices.IndexFunc(want, func(w member) bool { return w.key == m.key })
		if o.Has(m.key) != (at >= 0) || (o.Get(m.key) != nil) != (at >= 0) || at >= 0 && *o.Get(m.key) != want[at] {
			t.Fatalf("step %d: %d is at %d, found: %+v", step, m.key, at, o.Get(m.key))
		}
		if rng.IntN(2) == 0 {
			if o.Add(m) != (at < 0) {
				t.Fatalf("step %d: %d was added twice", step, m.key)
			}
			if at < 0 {
				want = append(want, m)
			}
		} else if o.Remove(m.key) != (at >= 0) {
			t.Fatalf("step %d: removed %d", step, m.key)
		} else if at >= 0 {
			want = slices.Delete(want, at, at+1)
		}

		clone := o.Clone()
		for _, x := range []*Ordered[int, member]{&o, &clone} {
			var got []member
			for m := range x.All {
				got = append(got, *m)
			}
			if !slices.Equal(got, want) || x.Count() != len(want) || !x.Sound() {
				t.Fatalf("step %d: %v, want %v", step, got, want)
			}
		}
	}
}

// TestNames keeps short and long names, also in a clone.
func TestNames(t *testing.T) {
	var names Names
	kept := map[int]*Name{}
	nameOf := func(n int) []byte { return bytes.Repeat([]byte{byte('a' + n%26)}, n) }
	for n := 1; n <= MaxName; n++ {
		kept[n] = &Name{}
		names.Set(kept[n], nameOf(n))
	}
	clone := names.Clone()
	for n := 1; n <= MaxName; n += 2 {
		names.Drop(kept[n])
	}
	var other Name
	names.Set(&other, nameOf(100))
	for n := 1; n <= MaxName; n++ {
		if !bytes.Equal(clone.Get(kept[n]), nameOf(n)) || n%2 == 0 && !bytes.Equal(names.Get(kept[n]), nameOf(n)) {
			t.Errorf("the name of %d bytes is wrong", n)
		}
	}
}
