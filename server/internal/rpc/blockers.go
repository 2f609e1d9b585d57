package rpc

import (
	"slices"
	"strconv"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
)

// lockBlockers is how many blockers of a request are listed.
const lockBlockers = 8

// room takes a place in the list. It returns false and counts the entry as left out if the
// list is full.
func (w *lockLister) room() bool {
	if w.left == 0 {
		w.reply.Truncated = true
		w.reply.LeftOut++
		return false
	}
	w.left--
	return true
}

// concernsLocks reports whether the requested node has one of the locks; true if the request
// names no node.
func (w *lockLister) concernsLocks(locks []lock.LockState) bool {
	node := w.req.GetNode()
	return node == "" || slices.ContainsFunc(locks, func(l lock.LockState) bool { return w.nodes[uint64(l.Session)] == node })
}

// concernsInode reports whether a file with byte ranges has the requested inode, or a resource stands for such a file; true if the
// request names none. In cluster file systems the name of a file is the number of its inode.
func (w *lockLister) concernsInode(lockspace string, name []byte) bool {
	inode := w.req.GetInode()
	_, isKernel := names.InKernel(lockspace)
	file := strconv.FormatUint(inode, 10)
	_, of := names.StandsFor(name)
	number, delegates := ranges.Delegated(name)
	delegates = delegates && uint64(number) == inode/ranges.RangeInodes
	return inode == 0 || isKernel && (of == inode || delegates || string(name) == file || string(name) == ranges.Delegation(file))
}

// concernsRanges reports whether the requested node has a range of the file or waits for
// one; true if the request names no node.
func (w *lockLister) concernsRanges(f *byterange.FileState) bool {
	node := w.req.GetNode()
	return node == "" || slices.ContainsFunc(f.Ranges, func(r byterange.RangeState) bool { return w.nodes[r.Owner.Session] == node }) ||
		slices.ContainsFunc(f.Waits, func(r byterange.WaitState) bool { return w.nodes[r.Owner.Session] == node })
}

// addBlockers adds the blockers of each queued lock to a resource. The waits are in the order
// of the queued locks.
func (w *lockLister) addBlockers(out *gulmv1.Resource, r *lock.View) {
	at := 0
	for i := range r.Waits {
		x := &r.Waits[i]
		for at < len(r.Locks) && (r.Locks[at].Session != x.Waiter.Session || r.Locks[at].ID != x.Waiter.ID) {
			at++
		}
		if at == len(r.Locks) {
			return
		}

		l := out.GetLocks()[at]
		if len(l.GetBlockers()) == lockBlockers {
			l.MoreBlockers = true
			continue
		}
		l.Blockers = append(l.Blockers, &gulmv1.LockBlocker{
			Node: w.nodes[uint64(x.By.Session)], Session: uint64(x.By.Session), Lock: uint64(x.By.ID), Behind: x.Behind,
		})
	}
}
