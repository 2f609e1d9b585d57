package slab

import (
	"cmp"
	"slices"
)

// Keyed is a slot with the key that it is sorted by.
type Keyed struct {
	Key  uint64
	Slot uint32
}

// Sorter sorts slots by keys. It is for restoring millions of records at once:
// following an index or a list from one record to the next would wait for memory at
// each step, sorting does not.
type Sorter struct{ keys, spare []Keyed }

// NewSorter returns a sorter for up to n keys at a time.
func NewSorter(n int) *Sorter { return &Sorter{make([]Keyed, 0, n), make([]Keyed, n)} }

// Clear forgets all keys.
func (s *Sorter) Clear() { s.keys = s.keys[:0] }

// Add adds a slot with its key.
func (s *Sorter) Add(key uint64, slot uint32) { s.keys = append(s.keys, Keyed{key, slot}) }

// fewKeys are not worth the counters of a pass.
const fewKeys = 256

// digitBits is how much of a key one pass of Sort looks at.
const digitBits = 11

// Sort sorts by the keys without their `lowest` lowest bits, and keeps the order of
// those that are equal. The result is valid until the next Clear.
func (s *Sorter) Sort(lowest uint) []Keyed {
	if len(s.keys) < fewKeys {
		slices.SortStableFunc(s.keys, func(a, b Keyed) int { return cmp.Compare(a.Key>>lowest, b.Key>>lowest) })
		return s.keys
	}

	all, some := ^uint64(0), uint64(0)
	for _, k := range s.keys {
		all &= k.Key
		some |= k.Key
	}
	differ := all ^ some
	for shift := lowest; shift < 64; shift += digitBits {
		if differ>>shift&(1<<digitBits-1) != 0 {
			s.pass(shift)
		}
	}
	return s.keys
}

// pass sorts by one digit.
func (s *Sorter) pass(shift uint) {
	const mask = 1<<digitBits - 1
	var at [1 << digitBits]uint32
	for _, k := range s.keys {
		at[k.Key>>shift&mask]++
	}
	sum := uint32(0)
	for d, n := range at {
		at[d] = sum
		sum += n
	}

	out := s.spare[:len(s.keys)]
	for _, k := range s.keys {
		d := k.Key >> shift & mask
		out[at[d]] = k
		at[d]++
	}
	s.keys, s.spare = out, s.keys[:cap(s.keys)]
}
