package slab

// Index finds slots by hash: open addressing with linear probing over slot
// numbers. Records know or compute their hashes; the index holds a few bits of each, so that a look-up
// rarely reads the record of another one. The zero value is empty.
//
//	for slot, i := x.Next(h, h); slot != 0; slot, i = x.Next(h, i) {
//		if wanted(a.Get(slot)) {
//			return slot
//		}
//	}
type Index struct {
	// parts has none, one, or manyParts from splitAt slots on. Each grows by itself, so that no insertion rehashes a large index.
	parts []part
	used  int
}

// part is one hash table. Its length is a power of two, and at least a quarter of it is empty.
type part struct {
	slots []uint32
	tags  []uint8 // of the same places, 0 for an empty one
	used  int
}

// tagOf returns bits of a hash that do not choose the place in any but the largest index.
func tagOf(h uint32) uint8 { return uint8(h>>25) | 1<<7 }

const (
	minIndex  = 64
	partBits  = 8
	manyParts = 1 << partBits
	splitAt   = 1 << 13
)

// partOf returns the number of the part for a hash. The product depends on all bits, so hashes in one part still differ in tag and place.
func (x *Index) partOf(h uint32) int { return int(h*0x9e3779b1>>(32-partBits)) & (len(x.parts) - 1) }

func (p *part) mask() uint32 { return uint32(len(p.slots) - 1) }

// Next returns the slot of the next record that may have the hash h, 0 if there is none, and where to go on. A look-up
// begins at i = h.
func (x *Index) Next(h, i uint32) (slot, next uint32) {
	if len(x.parts) == 0 {
		return 0, i
	}
	p := &x.parts[x.partOf(h)]
	for mask := p.mask(); ; i++ {
		switch p.tags[i&mask] {
		case 0:
			return 0, i
		case tagOf(h):
			return p.slots[i&mask], i + 1
		}
	}
}

// Hashed is a record that an index can hold.
type Hashed[T any] interface {
	*T
	Hash() uint32
}

// Find returns the slot of the record with hash h for which same is true, 0 if there
// is none.
func Find[T any](x *Index, a *Arena[T], h uint32, same func(*T) bool) uint32 {
	for slot, i := x.Next(h, h); slot != 0; slot, i = x.Next(h, i) {
		if same(a.Get(slot)) {
			return slot
		}
	}
	return 0
}

// Insert adds a slot that is not in the index yet.
func Insert[T any, P Hashed[T]](x *Index, a *Arena[T], slot uint32) {
	if old := x.parts; len(old) == 0 || len(old) == 1 && x.used == splitAt {
		x.makeRoom(x.used)
		for i := range old {
			rehash[T, P](x, a, old[i].slots)
		}
	}
	x.used++
	place[T, P](x, a, P(a.Get(slot)).Hash(), slot)
}

// place puts a slot into its part. Parts fill at the same rate, so each has its own load limit, from 3/4 down to 5/8: otherwise
// one log entry could make many of them grow.
func place[T any, P Hashed[T]](x *Index, a *Arena[T], h, slot uint32) {
	n := x.partOf(h)
	p := &x.parts[n]
	if old := p.slots; p.used >= len(old)/8*6-len(old)/8*n/manyParts {
		*p = newPart(2 * len(old))
		rehash[T, P](x, a, old)
	}
	i := h & p.mask()
	for p.slots[i] != 0 {
		i = (i + 1) & p.mask()
	}
	p.slots[i], p.tags[i] = slot, tagOf(h)
	p.used++
}

func rehash[T any, P Hashed[T]](x *Index, a *Arena[T], slots []uint32) {
	for _, slot := range slots {
		if slot != 0 {
			place[T, P](x, a, P(a.Get(slot)).Hash(), slot)
		}
	}
}

func newPart(places int) part {
	return part{slots: make([]uint32, places), tags: make([]uint8, places)}
}

// makeRoom replaces the parts by empty ones of equal length, for about n slots.
func (x *Index) makeRoom(n int) {
	parts, places := 1, minIndex
	if n >= splitAt {
		parts = manyParts
	}
	for n/parts > places/8*5 {
		places *= 2
	}
	x.parts = make([]part, parts)
	for i := range x.parts {
		x.parts[i] = newPart(places)
	}
}

// Remove takes out a slot that is in the index, and closes the gap: every later
// entry of the same run that may stand at the gap moves into it.
func Remove[T any, P Hashed[T]](x *Index, a *Arena[T], slot uint32) {
	h := P(a.Get(slot)).Hash()
	p := &x.parts[x.partOf(h)]
	mask := p.mask()
	gap := h & mask
	for p.slots[gap] != slot {
		gap = (gap + 1) & mask
	}

	for i := (gap + 1) & mask; p.slots[i] != 0; i = (i + 1) & mask {
		home := P(a.Get(p.slots[i])).Hash() & mask
		if (i-home)&mask >= (i-gap)&mask {
			p.slots[gap], p.tags[gap] = p.slots[i], p.tags[i]
			gap = i
		}
	}
	p.slots[gap], p.tags[gap] = 0, 0
	p.used--
	x.used--
}

// Build makes the index of all records of an arena that never released one. It
// reports false if two of them are the same.
func Build[T any, P Hashed[T]](x *Index, a *Arena[T], keys *Sorter, same func(a, b *T) bool) bool {
	x.makeRoom(a.used)
	places := uint32(len(x.parts[0].slots))
	x.used = a.used

	keys.Clear()
	for slot := uint32(1); slot < a.end; slot++ {
		h := P(a.Get(slot)).Hash()
		keys.Add(uint64(uint32(x.partOf(h))*places+h&(places-1))<<32|uint64(h), slot)
	}

	sorted := keys.Sort(32)
	first := 0 // of those with the same place
	for i, k := range sorted {
		if sorted[first].Key>>32 != k.Key>>32 {
			first = i
		}
		for _, before := range sorted[first:i] {
			if before.Key == k.Key && same(a.Get(before.Slot), a.Get(k.Slot)) {
				return false
			}
		}
		place[T, P](x, a, uint32(k.Key), k.Slot)
	}
	return true
}

// Mix64 spreads the bits of a number; the finishing steps of splitmix64.
func Mix64(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	return x ^ x>>31
}
