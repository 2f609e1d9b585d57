package slab

// Heap gives out values in order. The zero value is empty.
type Heap[T Ordering[T]] []T

// Ordering is a type whose values have an order.
type Ordering[T any] interface{ Before(T) bool }

// Len returns how many values there are.
func (h *Heap[T]) Len() int { return len(*h) }

// Push adds a value.
func (h *Heap[T]) Push(v T) {
	s := append(*h, v)
	at := len(s) - 1
	for up := (at - 1) / 2; at > 0 && s[at].Before(s[up]); up = (at - 1) / 2 {
		s[at], s[up] = s[up], s[at]
		at = up
	}
	*h = s
}

// Pop removes the first value in order; there must be one.
func (h *Heap[T]) Pop() T {
	s := *h
	first, last := s[0], len(s)-1
	s[0] = s[last]
	s = s[:last]
	for at := 0; ; {
		down := 2*at + 1
		if down+1 < last && s[down+1].Before(s[down]) {
			down++
		}
		if down >= last || !s[down].Before(s[at]) {
			break
		}
		s[at], s[down] = s[down], s[at]
		at = down
	}
	*h = s
	return first
}
