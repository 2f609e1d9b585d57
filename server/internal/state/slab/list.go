package slab

import "iter"

// Links are the neighbours of a record in a list within its arena, 0 for none.
type Links struct{ Next, Prev uint32 }

// List is a doubly linked list through records of one arena; the zero value is
// empty. Its functions take the arena and `of`, which returns the links of the list
// in a record.
//
// The queues of locks link their records by hand: through these functions a lock and
// its unlock take a quarter longer.
type List struct {
	Head, Tail uint32
	Count      int
}

// PushBack appends a record that is in no list.
func PushBack[T any](l *List, a *Arena[T], of func(*T) *Links, slot uint32) {
	*of(a.Mut(slot)) = Links{Prev: l.Tail}
	if l.Tail == 0 {
		l.Head = slot
	} else {
		of(a.Mut(l.Tail)).Next = slot
	}
	l.Tail = slot
	l.Count++
}

// Unlink takes a record out of its list.
func Unlink[T any](l *List, a *Arena[T], of func(*T) *Links, slot uint32) {
	links := *of(a.Get(slot))
	if links.Prev == 0 {
		l.Head = links.Next
	} else {
		of(a.Mut(links.Prev)).Next = links.Next
	}
	if links.Next == 0 {
		l.Tail = links.Prev
	} else {
		of(a.Mut(links.Next)).Prev = links.Prev
	}
	*of(a.Mut(slot)) = Links{}
	l.Count--
}

// Slots yields the slots of a list in order. The one that was yielded last may be released.
func Slots[T any](l List, a *Arena[T], of func(*T) *Links) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for slot := l.Head; slot != 0; {
			next := of(a.Get(slot)).Next
			if !yield(slot) {
				return
			}
			slot = next
		}
	}
}
