package slab

// A page is small enough to be copied in a few microseconds, and of a size that
// the allocator wastes little of: 256 records of 64, 80, 96 or 112 bytes fill one
// of its size classes.
const (
	pageBits = 8
	pageSize = 1 << pageBits
	pageMask = pageSize - 1
)

// Arena is a growing array of records without pointers, in pages. Slot 0 is
// never given out, so that 0 can mean none. The zero value is empty.
//
// A clone shares all pages. A page is copied before the first write to it after a
// clone: a page may be written to only if its epoch is the arena's.
type Arena[T any] struct {
	pages  []*[pageSize]T
	epochs []uint64 // of the pages; a clone, which is read only, has none
	free   []uint32
	end    uint32 // lowest slot never used, 0 before the first
	used   int
	epoch  uint64
}

// Used returns how many records there are.
func (a *Arena[T]) Used() int { return a.used }

// End returns a number that is greater than every slot in use. To visit all records,
// count from 1 up to it and skip those that are zero.
func (a *Arena[T]) End() uint32 { return a.end }

// Get returns the record for reading. It is valid until the next Mut of its page.
func (a *Arena[T]) Get(slot uint32) *T {
	return &a.pages[slot>>pageBits][slot&pageMask]
}

// Mut returns the record for writing. It is valid until the next Clone.
func (a *Arena[T]) Mut(slot uint32) *T {
	n := slot >> pageBits
	if a.epochs[n] != a.epoch {
		a.copyPage(n)
	}
	return &a.pages[n][slot&pageMask]
}

func (a *Arena[T]) copyPage(n uint32) {
	p := *a.pages[n]
	a.pages[n] = &p
	a.epochs[n] = a.epoch
}

// Alloc returns a zeroed record and its slot.
func (a *Arena[T]) Alloc() (uint32, *T) {
	a.used++

	if n := len(a.free); n > 0 {
		slot := a.free[n-1]
		a.free = a.free[:n-1]
		r := a.Mut(slot)
		var zero T
		*r = zero
		return slot, r
	}

	if a.end == 0 {
		a.end = 1
	}
	slot := a.end
	a.end++
	if int(slot>>pageBits) == len(a.pages) {
		a.pages = append(a.pages, new([pageSize]T))
		a.epochs = append(a.epochs, a.epoch)
	}
	return slot, a.Mut(slot)
}

// Release zeroes the record and keeps the slot for a later Alloc.
func (a *Arena[T]) Release(slot uint32) {
	var zero T
	*a.Mut(slot) = zero
	a.free = append(a.free, slot)
	a.used--
}

// Clone returns a copy for reading only; it costs one pointer per page.
func (a *Arena[T]) Clone() Arena[T] {
	a.epoch++
	return Arena[T]{
		pages: append([]*[pageSize]T(nil), a.pages...),
		end:   a.end,
		used:  a.used,
	}
}
