package lock

import (
	"slices"

	"lock_gulmd/proto/ranges"
)

// firstKernelLock is the lowest number that a node daemon gives to a lock of the kernel.
const firstKernelLock ID = 1 << 63

// Releases are down-conversions of the kernels' inode locks that are not applied yet. A kernel waits for no reply to them, so they
// matter only when they unblock a request. They decide when a log entry is written, never what it does.
type Releases struct {
	table *Table
	// left has the new mode for the slot of each released lock. The lock's granted mode covers it.
	left map[uint32]Mode
	// contended has the resources of those locks that have queued requests, each once.
	contended []uint32
}

// NewReleases returns an empty set, which is valid until the table changes.
func NewReleases(t *Table) Releases { return Releases{table: t} }

// Add records a conversion if it is such a release, and reports whether it is.
func (r *Releases) Add(s Session, id ID, mode Mode, flags Flags) bool {
	if id < firstKernelLock || mode >= modes {
		return false
	}
	t := r.table
	slot := t.findLock(s, id)
	if slot == 0 {
		return false
	}
	l, held := t.locks.Get(slot), r.modeOf(slot)
	_, isInode := ranges.Delegable(t.nameOf(t.resources.Get(l.resource)))
	isWeaker := l.queue == QueueGranted && mode != held && !claimsMore(mode, held)
	mayWrite := held >= PW && flags != 0 // a node daemon does wait for the write of a value block
	if !isInode || !isWeaker || mayWrite {
		return false
	}
	if r.left == nil {
		r.left = map[uint32]Mode{}
	}
	r.left[slot] = mode
	if t.resources.Get(l.resource).contention != 0 && !slices.Contains(r.contended, l.resource) {
		r.contended = append(r.contended, l.resource)
	}
	return true
}

// GivesWay reports whether a lock was released to a mode that is compatible with the wanted one.
func (r *Releases) GivesWay(s Session, id ID, wanted Mode) bool {
	if len(r.left) == 0 {
		return false
	}
	mode, ok := r.left[r.table.findLock(s, id)]
	return ok && !conflicts[wanted].has(mode)
}

// Unblock reports whether a queued request for a released resource conflicts with no holder any more.
func (r *Releases) Unblock() bool {
	return slices.ContainsFunc(r.contended, r.unblocks)
}

func (r *Releases) unblocks(resource uint32) bool {
	t := r.table
	record := t.resources.Get(resource)
	var holders [modes]int
	t.eachHolder(record, func(slot uint32, _ *lockRecord) bool {
		holders[r.modeOf(slot)]++
		return true
	})
	heads := t.queueHeads(record)
	for _, head := range heads[QueueConverting:] {
		for slot := head; slot != 0; slot = t.locks.Get(slot).next {
			if !isBlockedBy(t.locks.Get(slot), holders) {
				return true
			}
		}
	}
	return false
}

// isBlockedBy reports whether a queued request conflicts with another holder. holders counts them by mode.
func isBlockedBy(waiter *lockRecord, holders [modes]int) bool {
	holders[waiter.granted]-- // its own lock; a new one has NL, which conflicts with nothing
	for mode, count := range holders {
		if count > 0 && conflicts[waiter.requested].has(Mode(mode)) {
			return true
		}
	}
	return false
}

func (r *Releases) modeOf(slot uint32) Mode {
	if mode, ok := r.left[slot]; ok {
		return mode
	}
	return r.table.locks.Get(slot).granted
}
