package slab

import "fmt"

// CheckTree returns the slots of a tree in order, or the first fault in its order, its balance
// or its sums.
func CheckTree[T comparable, O TreeOrder[T]](v Tree[T, O], root uint32) (slots []uint32, fault error) {
	v.Each(root, func(slot uint32) bool {
		n := v.Nodes.Get(slot)
		k := v.Links(slot)
		left, right := v.Height(k.Left), v.Height(k.Right)
		summed := *n
		v.Order.Sum(&summed, v.child(k.Left), v.child(k.Right))

		switch count := len(slots); {
		case count > 0 && !v.Order.Before(v.Nodes.Get(slots[count-1]), n):
			fault = fmt.Errorf("slots %d and %d are out of order", slots[count-1], slot)
		case left-right < -1 || left-right > 1 || int(k.Height) != 1+max(left, right):
			fault = fmt.Errorf("slot %d has height %d above %d and %d", slot, k.Height, left, right)
		case summed != *n:
			fault = fmt.Errorf("slot %d has a wrong sum of its subtree", slot)
		}
		slots = append(slots, slot)
		return fault == nil
	})
	return slots, fault
}

// Members returns the slots of a list in order, or an error if a link or the count is wrong.
func Members[T any](l *List, a *Arena[T], of func(*T) *Links) ([]uint32, error) {
	var slots []uint32
	last := uint32(0)
	for slot := l.Head; slot != 0; slot = of(a.Get(slot)).Next {
		if of(a.Get(slot)).Prev != last || len(slots) == l.Count {
			return nil, fmt.Errorf("slot %d of a list is linked wrongly", slot)
		}
		slots = append(slots, slot)
		last = slot
	}
	if last != l.Tail || len(slots) != l.Count {
		return nil, fmt.Errorf("a list of %d ends after %d", l.Count, len(slots))
	}
	return slots, nil
}

// CheckIndex returns an error unless an index has each record of an arena once, and where a
// look-up finds it.
func CheckIndex[T any, P Hashed[T]](x *Index, a *Arena[T]) error {
	seen := make(map[uint32]bool, x.used)
	for n, p := range x.parts {
		for at, slot := range p.slots {
			if slot == 0 && p.tags[at] == 0 {
				continue
			}
			if slot == 0 || slot >= a.end || seen[slot] {
				return fmt.Errorf("slot %d does not belong into the index", slot)
			}
			seen[slot] = true
			p.used--

			r := a.Get(slot)
			if Find(x, a, P(r).Hash(), func(other *T) bool { return other == r }) != slot {
				return fmt.Errorf("slot %d is not found by its hash", slot)
			}
		}
		if p.used != 0 {
			return fmt.Errorf("part %d of the index counts %d slots too many", n, p.used)
		}
	}

	if len(seen) != x.used || x.used != a.used {
		return fmt.Errorf("the index has %d of %d records", len(seen), a.used)
	}
	return nil
}
