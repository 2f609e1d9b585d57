package slab

import "slices"

// Ordered is a list in order of arrival whose members are found, and removed, by
// their keys in constant time. The zero value is empty.
type Ordered[K comparable, T Member[K]] struct {
	list   []T          // removed members are zero values until their places are closed
	places map[K]uint32 // from 1; a clone has none
	gone   int          // removed members still in list
}

// Member is a member of an Ordered. The zero value of its type has the zero key, which
// no member may have.
type Member[K comparable] interface{ OrderedKey() K }

// Count returns how many members there are.
func (o *Ordered[K, T]) Count() int { return len(o.list) - o.gone }

// Has reports whether there is a member with the key. Not for clones.
func (o *Ordered[K, T]) Has(key K) bool { return o.places[key] != 0 }

// Get returns the member with the key, nil if there is none. It is valid until the next
// Add or Remove. Not for clones.
func (o *Ordered[K, T]) Get(key K) *T {
	if place := o.places[key]; place != 0 {
		return &o.list[place-1]
	}
	return nil
}

// Add appends a member, and reports false if its key is taken.
func (o *Ordered[K, T]) Add(member T) bool {
	key := member.OrderedKey()
	if o.Has(key) {
		return false
	}
	if o.places == nil {
		o.places = map[K]uint32{}
	}
	o.list = append(o.list, member)
	o.places[key] = uint32(len(o.list))
	return true
}

// Remove removes the member with the key, and reports false if there is none. Places are
// closed when half of them are empty, so that the cost stays constant on average.
func (o *Ordered[K, T]) Remove(key K) bool {
	place := o.places[key]
	if place == 0 {
		return false
	}
	var none T
	o.list[place-1] = none
	delete(o.places, key)
	o.gone++
	if 2*o.gone < len(o.list) {
		return true
	}

	var zero K
	o.list = slices.DeleteFunc(o.list, func(m T) bool { return m.OrderedKey() == zero })
	o.gone = 0
	for i, m := range o.list {
		o.places[m.OrderedKey()] = uint32(i + 1)
	}
	return true
}

// All yields the members in order of arrival.
func (o *Ordered[K, T]) All(yield func(*T) bool) {
	var zero K
	for i := range o.list {
		if o.list[i].OrderedKey() != zero && !yield(&o.list[i]) {
			return
		}
	}
}

// Clone returns a copy for Count and All only.
func (o *Ordered[K, T]) Clone() Ordered[K, T] {
	return Ordered[K, T]{list: slices.Clone(o.list), gone: o.gone}
}

// Sound reports whether every member is found in its place.
func (o *Ordered[K, T]) Sound() bool {
	var zero K
	gone := 0
	for i, m := range o.list {
		if m.OrderedKey() == zero {
			gone++
		} else if o.places != nil && o.places[m.OrderedKey()] != uint32(i+1) {
			return false
		}
	}
	return gone == o.gone && (o.places == nil || len(o.places) == o.Count())
}
