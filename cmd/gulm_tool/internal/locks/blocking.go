package locks

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// lockIndex finds the locks of one resource, whose queue may be too long to search for each request.
type lockIndex struct {
	resource *gulmv1.Resource
	locks    map[diagnosis.WaitKey]*gulmv1.Lock
}

func indexLocks(r *gulmv1.Resource) lockIndex {
	x := lockIndex{resource: r}
	if !slices.ContainsFunc(r.GetLocks(), func(l *gulmv1.Lock) bool { return len(l.GetBlockers()) > 0 }) {
		return x // as most are: nothing will be looked up
	}
	x.locks = map[diagnosis.WaitKey]*gulmv1.Lock{}
	for _, l := range r.GetLocks() {
		x.locks[diagnosis.WaitKeyOf(r, l)] = l
	}
	return x
}

// blockers returns the locks that a queued lock conflicts with, and the one that it is
// queued behind, as the server reported them. Locks that are not in the list, because it
// was truncated, are left out.
func (x lockIndex) blockers(waiter *gulmv1.Lock) (by []*gulmv1.Lock, behind *gulmv1.Lock) {
	for _, b := range waiter.GetBlockers() {
		switch l := x.locks[diagnosis.WaitKeyOf(x.resource, b)]; {
		case l == nil:
		case b.GetBehind():
			behind = l
		default:
			by = append(by, l)
		}
	}
	return by, behind
}
