package central

import (
	"bytes"
	"slices"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

// This file makes locks of the servers local again, when no other node has a lock on their inodes.
// The servers answer a conversion of the delegation with an offer: they cover those inodes, and list their locks and value blocks. The
// daemon unlocks the ones that have not changed since, converts again, and keeps them as local.

const (
	// maxRefreshes is how many offers in a row may leave a reused inode excluded.
	maxRefreshes = 2
	// patienceFactor is how many times more writes each further offer waits for, up to maxPatience. It must exceed 1, or a write
	// whose inode stays excluded would ask again without end.
	patienceFactor, maxPatience = 8, 4096
)

// takeBackHost is what takeBacks needs of its Space.
type takeBackHost interface {
	lockAtServers(number uint64) *kernelLock
	dropAtServers(k *kernelLock)
	noteOrLog(k *kernelLock, now presence)
	addLocal(d *delegation, k *kernelLock, mode client.Mode)
}

// takeBacks decides when a delegation asks for an offer, and moves the offered locks.
type takeBacks struct {
	// taken are the locks with the task takeBack.
	taken []*kernelLock
	// misses counts the writes at the servers since the last offer. The next one is requested when they reach patience.
	misses, patience int
	// released has the inodes of which the servers have unlocked a lock since the last offer, nil for none. Their
	// exclusion may have ended.
	released *ranges.InodeSet
	// refreshes counts the offers that were requested for such an inode since the last local grant.
	refreshes int
}

// wantsOffer counts a request that only the servers can grant, and reports whether to ask for the inodes that no other
// node uses any more.
func (t *takeBacks) wantsOffer(d *delegation, k *kernelLock, mode client.Mode) bool {
	if t.needsRefresh(d, k) {
		t.refreshes++
		return true
	}
	if !conflict(mode, client.PR) {
		return false
	}
	t.misses++
	if t.misses < t.patience {
		return false
	}
	t.patience = min(patienceFactor*t.misses, maxPatience)
	t.misses = 0
	return true
}

// needsRefresh reports whether a new lock reuses an inode. If its exclusion has ended, the request would recall this
// node's own delegation.
func (t *takeBacks) needsRefresh(d *delegation, k *kernelLock) bool {
	if k.lock != nil || d.mode() != client.EX {
		return false
	}
	isReused := t.released != nil && t.released.Has(k.inode())
	return isReused && t.refreshes < maxRefreshes
}

// unlocking precedes the unlock of a lock of the servers.
func (t *takeBacks) unlocking(k *kernelLock) {
	if k.isFlock() { // it comes and goes while its inode stays
		return
	}
	if t.released == nil {
		t.released = new(ranges.InodeSet)
	}
	t.released.Add(k.inode())
}

// asked follows the request for an offer.
func (t *takeBacks) asked() { t.released = nil }

// shared follows the reports for readers. The first write after them asks for an offer.
func (t *takeBacks) shared() { t.patience = 0 }

// grantedLocally follows the grant of a new local lock.
func (t *takeBacks) grantedLocally() { t.refreshes = 0 }

// isAsOffered reports whether a lock cannot have changed at the servers since their offer. The servers' results come
// in the order of the log, so a request that they applied after the offer has no result yet.
func (k *kernelLock) isAsOffered() bool {
	sent := len(k.tasks)
	if k.parked {
		sent--
	}
	hasRequest := sent > 0 || k.weakening > 0 || k.canceling
	modesAgree := k.marks == 0 && k.lock.Mode() == k.mode
	return !hasRequest && modesAgree
}

// canRecover reports whether the next process would get the value block right, which another node may have written last. It goes by the
// buffer of a local lock; see toldValue.
func (k *kernelLock) canRecover(o ranges.Offered) bool {
	if k.newest.internal&isUserLock != 0 {
		return !isWriteNumber(k.newest.valueNumber)
	}
	if ranges.HasCopy(k.name) {
		return true
	}
	return !o.Invalid && bytes.Equal(bytes.TrimRight(o.Value, "\x00"), bytes.TrimRight(k.lock.Value(), "\x00"))
}

// toldValue returns the value block of a told local lock, and whether that is known.
func (k *kernelLock) toldValue(t *told) (value []byte, isKnown bool) {
	isKernels := t.internal&isUserLock == 0
	if isKernels && ranges.HasCopy(k.name) && k.mode < client.PR { // it may have been taken back with a newer block
		return nil, false
	}
	value = t.localValue()
	// A file system keeps one buffer for a lock. Without this case no inode could be shared after a restart.
	isSpoiled := client.Flag(t.flags)&client.SpoilValue != 0
	isUnwritten := isKernels && ranges.IsBlank(t.value) && !isSpoiled
	return value, value != nil || isUnwritten
}

// unlockOffered unlocks the inodes at the servers whose locks are all idle. They are covered, so the delegation
// protects them.
func (t *takeBacks) unlockOffered(host takeBackHost, d *delegation) {
	offer := client.Internal().Lock(d.lock).InodeTerms().Offer()
	var busy ranges.InodeSet
	for _, o := range offer {
		k := host.lockAtServers(o.Lock)
		if k == nil || !k.isAsOffered() || !k.canRecover(o) {
			busy.Add(o.Inode)
		}
	}
	for _, o := range offer {
		if busy.Has(o.Inode) {
			continue
		}
		k := host.lockAtServers(o.Lock)
		host.dropAtServers(k)
		k.tasks, k.parked = slices.Insert(k.tasks, 0, task{kind: takeBack}), false
		k.held, k.invalid, k.unused = k.mode, o.Invalid, false
		d.setValue(k, o.Value)
		t.taken = append(t.taken, k)
	}
}

// makeLocal makes the unlocked locks local, returns them, and reports whether that is noted. It follows the reply that
// ends the phase Settling: the servers cannot lose the unlocks then without losing a grant of the delegation, for which
// they expire the node.
func (t *takeBacks) makeLocal(host takeBackHost, d *delegation) (taken []*kernelLock, isNoted bool) {
	taken, isNoted = t.taken, true
	t.taken = nil
	for _, k := range taken {
		host.noteOrLog(k, gone)
		isNoted = isNoted && k.noted == gone
		k.lock, k.noted = nil, gone
		host.addLocal(d, k, k.held)
	}
	return taken, isNoted
}
