package view

import (
	"math/bits"
	"slices"
)

// maxConnected is for how many members Separate finds a group.
const maxConnected = 64

// Separate returns the smallest group of members without which all others reach each other. Of several it
// returns the one with the higher node numbers. apart has the pairs of members that do not reach each other. ok
// is false if the group would be more than half of the members, so that the network is at fault and not
// they, or if there are more than 64 members.
func Separate(members []uint32, apart [][2]uint32) (group []uint32, ok bool) {
	if len(members) > maxConnected {
		return nil, len(apart) == 0
	}
	members = slices.Clone(members)
	slices.Sort(members)
	g := make(graph, len(members))
	for _, pair := range apart {
		a, foundA := slices.BinarySearch(members, pair[0])
		b, foundB := slices.BinarySearch(members, pair[1])
		if foundA && foundB && a != b {
			g[a] |= 1 << b
			g[b] |= 1 << a
		}
	}

	present := ^uint64(0) >> (maxConnected - len(members))
	size := 0
	for !g.canSeparate(present, size) {
		if size++; size > len(members)/2 {
			return nil, false
		}
	}
	for i := len(members) - 1; i >= 0 && size > 0; i-- {
		if without := present &^ (1 << i); g.canSeparate(without, size-1) {
			group = append(group, members[i])
			present, size = without, size-1
		}
	}
	slices.Sort(group)
	return group, true
}

// graph has, for each member, a bit for each other one that it does not reach.
type graph []uint64

// canSeparate reports whether up to size of the present members can be removed so that all others reach each
// other. Of the member with the most missing connections, either it has to go or all those that it does not reach. If
// no member misses more than two, no choice is needed, so the steps grow by less than half with each
// member that is removed.
func (g graph) canSeparate(present uint64, size int) bool {
	for {
		worst, last, degree, pairs := 0, -1, 0, 0
		for rest := present; rest != 0; rest &= rest - 1 {
			i := bits.TrailingZeros64(rest)
			d := bits.OnesCount64(g[i] & present)
			pairs += d
			if d > degree {
				worst, degree = i, d
			}
			if d == 1 {
				last = i
			}
		}
		pairs /= 2
		switch {
		case size < 0:
			return false
		case pairs == 0:
			return true
		case pairs > size*degree:
			return false
		case last >= 0: // the only one that it does not reach may go
			present &^= g[last]
			size--
		case degree == 2: // only rings are left
			present &^= 1 << worst
			size--
		default:
			if g.canSeparate(present&^(1<<worst), size-1) {
				return true
			}
			present &^= g[worst]
			size -= degree
		}
	}
}
