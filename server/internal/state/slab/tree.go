package slab

// TreeLinks make a record a node of a tree.
type TreeLinks struct {
	Left, Right uint32
	Height      uint8
}

// TreeOrder says where a tree keeps its links in a record and how it is sorted.
type TreeOrder[T any] interface {
	Links(n *T) *TreeLinks
	// Before compares two records; no two of one tree are equal.
	Before(a, b *T) bool
	// Sum sets what n knows of its subtree from its children, nil where none.
	Sum(n, left, right *T)
}

// Tree works on balanced trees of the records of an arena; a tree is the slot of
// its root, 0 when empty.
type Tree[T any, O TreeOrder[T]] struct {
	Nodes *Arena[T]
	Order O
}

// Links returns the links of a record.
func (v Tree[T, O]) Links(slot uint32) TreeLinks { return *v.Order.Links(v.Nodes.Get(slot)) }

// Height returns the height of a subtree, 0 if it is empty.
func (v Tree[T, O]) Height(slot uint32) int {
	if slot == 0 {
		return 0
	}
	return int(v.Links(slot).Height)
}

func (v Tree[T, O]) setLeft(slot, child uint32)  { v.Order.Links(v.Nodes.Mut(slot)).Left = child }
func (v Tree[T, O]) setRight(slot, child uint32) { v.Order.Links(v.Nodes.Mut(slot)).Right = child }

// Insert adds a slot to a tree and returns the new root.
func (v Tree[T, O]) Insert(root, slot uint32) uint32 {
	if root == 0 {
		*v.Order.Links(v.Nodes.Mut(slot)) = TreeLinks{}
		v.fix(slot)
		return slot
	}
	if v.Order.Before(v.Nodes.Get(slot), v.Nodes.Get(root)) {
		v.setLeft(root, v.Insert(v.Links(root).Left, slot))
	} else {
		v.setRight(root, v.Insert(v.Links(root).Right, slot))
	}
	return v.balance(root)
}

// Remove takes a slot out of the tree that it is in and returns the new root.
func (v Tree[T, O]) Remove(root, slot uint32) uint32 {
	switch {
	case root == 0:
		panic("slab: a record is missing from its tree")
	case root == slot:
		k := v.Links(slot)
		return v.join(k.Left, k.Right)
	case v.Order.Before(v.Nodes.Get(slot), v.Nodes.Get(root)):
		v.setLeft(root, v.Remove(v.Links(root).Left, slot))
	default:
		v.setRight(root, v.Remove(v.Links(root).Right, slot))
	}
	return v.balance(root)
}

// fewSlots is up to how many slots RemoveAll always removes one by one.
const fewSlots = 8

// RemoveAll takes slots out of a tree and returns the new root. They must stand in the order of
// the tree. A tree that loses a good part is built again, which costs less than to balance it
// after each.
func (v Tree[T, O]) RemoveAll(root uint32, slots []uint32) uint32 {
	if len(slots) <= fewSlots || len(slots) < 1<<v.Height(root)/(2*fewSlots) {
		for _, slot := range slots {
			root = v.Remove(root, slot)
		}
		return root
	}

	var rest []uint32
	v.Each(root, func(slot uint32) bool {
		if len(slots) > 0 && slot == slots[0] {
			slots = slots[1:]
		} else {
			rest = append(rest, slot)
		}
		return true
	})
	return v.Build(rest)
}

// join makes one of the two subtrees of a node that goes.
func (v Tree[T, O]) join(left, right uint32) uint32 {
	if left == 0 {
		return right
	}
	if right == 0 {
		return left
	}
	rest, first := v.takeFirst(right)
	v.setLeft(first, left)
	v.setRight(first, rest)
	return v.balance(first)
}

func (v Tree[T, O]) takeFirst(root uint32) (rest, first uint32) {
	k := v.Links(root)
	if k.Left == 0 {
		return k.Right, root
	}
	rest, first = v.takeFirst(k.Left)
	v.setLeft(root, rest)
	return v.balance(root), first
}

// balance restores the balance of a node one of whose subtrees grew or shrank
// by one, and returns the node that now stands there.
func (v Tree[T, O]) balance(slot uint32) uint32 {
	k := v.Links(slot)
	switch v.Height(k.Left) - v.Height(k.Right) {
	case 2:
		if l := v.Links(k.Left); v.Height(l.Left) < v.Height(l.Right) {
			v.setLeft(slot, v.rotateLeft(k.Left))
		}
		return v.rotateRight(slot)
	case -2:
		if r := v.Links(k.Right); v.Height(r.Right) < v.Height(r.Left) {
			v.setRight(slot, v.rotateRight(k.Right))
		}
		return v.rotateLeft(slot)
	}
	v.fix(slot)
	return slot
}

func (v Tree[T, O]) rotateRight(slot uint32) uint32 {
	up := v.Links(slot).Left
	v.setLeft(slot, v.Links(up).Right)
	v.setRight(up, slot)
	v.fix(slot)
	v.fix(up)
	return up
}

func (v Tree[T, O]) rotateLeft(slot uint32) uint32 {
	up := v.Links(slot).Right
	v.setRight(slot, v.Links(up).Left)
	v.setLeft(up, slot)
	v.fix(slot)
	v.fix(up)
	return up
}

// fix recomputes what a node knows of its subtree.
func (v Tree[T, O]) fix(slot uint32) {
	n := v.Nodes.Mut(slot)
	k := v.Order.Links(n)
	k.Height = uint8(1 + max(v.Height(k.Left), v.Height(k.Right)))
	v.Order.Sum(n, v.child(k.Left), v.child(k.Right))
}

// child returns the record of a slot, nil for 0.
func (v Tree[T, O]) child(slot uint32) *T {
	if slot == 0 {
		return nil
	}
	return v.Nodes.Get(slot)
}

// Build makes a tree of slots that are sorted, and returns its root.
func (v Tree[T, O]) Build(slots []uint32) uint32 {
	if len(slots) == 0 {
		return 0
	}
	middle := len(slots) / 2
	left, right := v.Build(slots[:middle]), v.Build(slots[middle+1:])
	slot := slots[middle]
	*v.Order.Links(v.Nodes.Mut(slot)) = TreeLinks{Left: left, Right: right}
	v.fix(slot)
	return slot
}

// Each calls yield for all slots of a tree in order, until it returns false.
// The tree must not change meanwhile.
func (v Tree[T, O]) Each(root uint32, yield func(slot uint32) bool) bool {
	if root == 0 {
		return true
	}
	k := v.Links(root)
	return v.Each(k.Left, yield) && yield(root) && v.Each(k.Right, yield)
}
