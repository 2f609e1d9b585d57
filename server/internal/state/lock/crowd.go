package lock

import (
	"fmt"
	"math/bits"
)

// A resource with many locks is a crowd. Its queues have an index that finds the locks with a trait, in the order of the queue and
// without a look at the others. The index decides nothing: it is in no snapshot and no clone, and there all locks are looked at.

// crowdSize is from how many locks on a resource is a crowd. It stays one until half of that is left.
const crowdSize = 64

// traits is a set of properties of a lock. The first groups have a bit for each mode.
type traits uint32

const (
	usedBits     = iota * modes // held in the mode, and not mayBeUnused
	unusedBits                  // held in the mode, and mayBeUnused
	unaskedBits                 // in the way of the mode, and takesCallback for it
	tryingBits                  // queued for the mode with NoQueue
	traitsOfLock                // the first bit that is no mode's

	isRetained   traits = 1 << traitsOfLock
	isRecovering traits = isRetained << 1 // queued with Recovery

	allModes modeSet = 1<<modes - 1
)

func usedIn(s modeSet) traits    { return traits(s) << usedBits }
func unusedIn(s modeSet) traits  { return traits(s) << unusedBits }
func heldIn(s modeSet) traits    { return usedIn(s) | unusedIn(s) }
func unaskedFor(m Mode) traits   { return 1 << m << unaskedBits }
func tryingFor(s modeSet) traits { return traits(s) << tryingBits }

func (l *lockRecord) traits() (all traits) {
	if all = usedIn(1 << l.granted); l.mayBeUnused() {
		all = unusedIn(1 << l.granted)
	}
	for m := CR; m <= EX; m++ {
		if conflicts[m].has(l.granted) && l.takesCallback(m) {
			all |= unaskedFor(m)
		}
	}
	if l.entry != 0 {
		all |= isRetained
	}
	if l.queue != QueueGranted && l.flags&NoQueue != 0 {
		all |= tryingFor(1 << l.requested)
	}
	if l.queue != QueueGranted && l.flags&Recovery != 0 {
		all |= isRecovering
	}
	return all
}

// crowd has an index for each queue.
type crowd [3]queueIndex

func (c *crowd) count() int { return c[0].count + c[1].count + c[2].count }

// queueIndex has the locks of a queue at ascending places.
type queueIndex struct {
	// slots is 0 at a free place, as all outside [first, end) are. Its length is a power of two.
	slots      []uint32
	first, end int
	count      int
	// sums is a binary tree: sums[len(slots)+place] has the traits of a lock, and sums[i] those of sums[2*i] and sums[2*i+1].
	sums []traits
}

func (x *queueIndex) set(place int, to traits) {
	for i := len(x.slots) + place; i > 0 && x.sums[i] != to; i /= 2 {
		x.sums[i] = to
		to |= x.sums[i^1]
	}
}

// next returns the first place from a given one on whose lock has any of some traits, -1 if there is none.
func (x *queueIndex) next(place int, want traits) int {
	if place >= x.end {
		return -1
	}
	i := len(x.slots) + place
	for x.sums[i]&want == 0 {
		i++
		if i >>= bits.TrailingZeros(uint(i)); i == 1 { // the largest subtree that begins there
			return -1
		}
	}
	for i < len(x.slots) {
		if i *= 2; x.sums[i]&want == 0 {
			i++
		}
	}
	return i - len(x.slots)
}

// compact closes the gaps of an index, and leaves room at both ends in proportion to its locks.
func (t *Table) compact(x *queueIndex) {
	old := *x
	size := 1 << bits.Len(uint(2*old.count+8))
	start := (size - old.count) / 4
	*x = queueIndex{slots: make([]uint32, size), sums: make([]traits, 2*size), first: start, end: start, count: old.count}
	for place := old.first; place < old.end; place++ {
		if slot := old.slots[place]; slot != 0 {
			x.slots[x.end], x.sums[size+x.end], t.places[slot] = slot, old.sums[len(old.slots)+place], uint32(x.end)
			x.end++
		}
	}
	for i := size - 1; i > 0; i-- {
		x.sums[i] = x.sums[2*i] | x.sums[2*i+1]
	}
}

// enterCrowd follows the linking of a lock at one end of its queue.
func (t *Table) enterCrowd(slot uint32, l *lockRecord) {
	r := t.resources.Mut(l.resource)
	if r.crowded {
		t.addToIndex(&t.crowds[l.resource][l.queue], slot, l.next != 0)
		return
	}
	if r.locks++; r.locks < t.crowdSize {
		return
	}
	c := &crowd{}
	r.crowded, r.locks, t.crowds[l.resource] = true, 0, c
	for q, at := range t.queueHeads(r) {
		for ; at != 0; at = t.locks.Get(at).next {
			t.addToIndex(&c[q], at, false)
		}
	}
}

func (t *Table) addToIndex(x *queueIndex, slot uint32, atHead bool) {
	if atHead && x.first == 0 || !atHead && x.end == len(x.slots) {
		t.compact(x)
	}
	place := x.end
	if atHead {
		x.first--
		place = x.first
	} else {
		x.end++
	}
	if missing := int(slot) + 1 - len(t.places); missing > 0 {
		t.places = append(t.places, make([]uint32, missing)...)
	}
	x.slots[place], t.places[slot] = slot, uint32(place)
	x.count++
	x.set(place, t.locks.Get(slot).traits())
}

// leaveCrowd follows the unlinking of a lock from its queue.
func (t *Table) leaveCrowd(slot uint32, l *lockRecord) {
	r := t.resources.Mut(l.resource)
	if !r.crowded {
		r.locks--
		return
	}
	c := t.crowds[l.resource]
	x, place := &c[l.queue], int(t.places[slot])
	x.slots[place] = 0
	x.set(place, 0)
	x.count--
	switch {
	case c.count() <= int(t.crowdSize/2):
		r.crowded, r.locks = false, uint8(c.count())
		delete(t.crowds, l.resource)
	case len(x.slots) > 16*(x.count+crowdSize):
		t.compact(x)
	}
}

// noteTraits must follow each change of the traits of a lock that stays in its queue.
func (t *Table) noteTraits(slot uint32) {
	if l := t.locks.Get(slot); t.resources.Get(l.resource).crowded {
		t.crowds[l.resource][l.queue].set(int(t.places[slot]), l.traits())
	}
}

// eachWith calls yield for the locks of a queue that have any of some traits, in order, and perhaps for others, until it returns
// false. It returns false then, too. yield must not move a lock of the resource.
func (t *Table) eachWith(resource uint32, q Queue, want traits, yield func(uint32, *lockRecord) bool) bool {
	r := t.resources.Get(resource)
	if !r.crowded || t.crowds == nil {
		for slot := t.queueHeads(r)[q]; slot != 0; slot = t.locks.Get(slot).next {
			if t.step(); !yield(slot, t.locks.Get(slot)) {
				return false
			}
		}
		return true
	}
	x := &t.crowds[resource][q]
	for place := x.next(x.first, want); place >= 0; place = x.next(place+1, want) {
		if t.step(); !yield(x.slots[place], t.locks.Get(x.slots[place])) {
			return false
		}
	}
	return true
}

// eachHolderWith is eachWith for the locks that hold a resource, converting ones included.
func (t *Table) eachHolderWith(resource uint32, want traits, yield func(uint32, *lockRecord) bool) bool {
	return t.eachWith(resource, QueueGranted, want, yield) && t.eachWith(resource, QueueConverting, want, yield)
}

// eachQueuedWith is eachWith for the queued requests of a resource.
func (t *Table) eachQueuedWith(resource uint32, want traits, yield func(uint32, *lockRecord) bool) bool {
	return t.eachWith(resource, QueueConverting, want, yield) && t.eachWith(resource, QueueWaiting, want, yield)
}

func (t *Table) step() {
	if t.steps != nil {
		*t.steps++
	}
}

// checkCrowd checks the count or the index of a resource with so many locks.
func (t *Table) checkCrowd(resource uint32, locks int) error {
	r, c := t.resources.Get(resource), t.crowds[resource]
	switch {
	case r.crowded != (c != nil), c == nil && int(r.locks) != locks, c != nil && c.count() != locks:
		return fmt.Errorf("resource %q counts its locks wrongly", t.nameOf(r))
	case c == nil:
		return nil
	}
	for q, slot := range t.queueHeads(r) {
		x := &c[q]
		for place := x.next(x.first, ^traits(0)); place >= 0 || slot != 0; place = x.next(place+1, ^traits(0)) {
			if place < 0 || slot != x.slots[place] || int(t.places[slot]) != place || x.sums[len(x.slots)+place] != t.locks.Get(slot).traits() {
				return fmt.Errorf("resource %q: the index of queue %d is wrong at place %d", t.nameOf(r), q, place)
			}
			slot = t.locks.Get(slot).next
		}
	}
	return nil
}
