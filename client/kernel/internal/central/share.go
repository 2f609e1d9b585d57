package central

import (
	"maps"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/proto/ranges"
)

// This file converts exclusive delegations to shared ones when another node wants to read.
// It first calls the kernel back for its cached locks, and reports only the inodes that still have a stronger mode or a value block.
// Meanwhile the range's requests are parked, and the note says that a return has begun, so the next process reports all locks.
//
// A value block of zeros counts as unwritten, since GFS2 writes one with each down-conversion. So does that of OCFS2's own inode lock,
// which only repeats the checkpointed inode: OCFS2 writes it whenever it leaves EX, so otherwise no inode could be shared. Readers then
// see zeros. OCFS2 would trust an older block, so none may survive; see canRecover.

const (
	// yieldLimit bounds the wait for the kernel. GFS2 keeps a lock that it has just got for up to 200 ms.
	yieldLimit = 300 * time.Millisecond
	// yieldPerLock is how long it pays to wait for one lock: if it is reported instead, its readers need a few commits.
	yieldPerLock = 10 * time.Millisecond
	// sparseLocks is the most that a sparse range has.
	sparseLocks = 128
	// neighborLocks bounds the local locks of the sparse ranges that are shared together with a recalled one.
	neighborLocks = 1024
)

// yieldHost is what a yield needs of its Space.
type yieldHost interface {
	delegationAt(number uint32) *delegation
	step(d *delegation, e rangestate.Event) rangestate.Actions
	advance(d *delegation)
	tell(k *kernelLock, what kind, result int32)
	after(pause time.Duration, f func())
}

// yield is a wait for the kernel to weaken the locks of some delegations.
type yield struct {
	host yieldHost
	// delegations are converted together, in few log entries. It is nil after the wait.
	delegations []*delegation
	// asked have not been weakened or unlocked yet.
	asked map[*kernelLock]bool
}

func (d *delegation) isSparse() bool { return len(d.locks) > 0 && len(d.locks) <= sparseLocks }

// sparseNeighbors returns the exclusive delegations that the reader of a sparse one is likely to want next.
func sparseNeighbors(host yieldHost, d *delegation) (all []*delegation) {
	if !d.isSparse() {
		return nil
	}
	left, first := neighborLocks, d.number-d.number%groupRanges
	for i := uint32(1); i < groupRanges; i++ {
		other := host.delegationAt(first + (d.number+i)%groupRanges)
		if other == nil || !other.isSparse() {
			continue
		}
		canYield := other.state.IsSteady() && other.mode() == client.EX
		if canYield && len(other.locks) <= left {
			all = append(all, other)
			left -= len(other.locks)
		}
	}
	return all
}

// isCached reports whether a file system may hold the lock without using it. A program expects callbacks only for real conflicts.
func (k *kernelLock) isCached() bool {
	return k.newest.internal&isUserLock == 0 && k.newest.callbacks&takesBlocking != 0 && !k.isFlock()
}

// isFlock is for a lock that can be delegated.
func (k *kernelLock) isFlock() bool {
	return strings.HasPrefix(k.name, typeOfFlock) || k.name[0] == 'F'
}

// askToYield begins the wait for a recalled delegation.
func askToYield(host yieldHost, recalled *delegation) {
	neighbors := sparseNeighbors(host, recalled)
	for _, d := range neighbors {
		host.step(d, rangestate.YieldAhead)
	}
	y := &yield{host: host, delegations: append(neighbors, recalled), asked: map[*kernelLock]bool{}}
	for _, d := range y.delegations {
		d.yield = y
		for _, k := range d.sortedLocks() {
			y.ask(k)
		}
	}
	y.await(time.Now())
}

// await ends the wait once it has cost more than the remaining locks can save. Some never give way, such as that of a journal.
func (y *yield) await(began time.Time) {
	maps.DeleteFunc(y.asked, func(k *kernelLock, _ bool) bool { return k.in == nil }) // its delegation was returned meanwhile
	if time.Since(began) >= min(time.Duration(len(y.asked))*yieldPerLock, yieldLimit) {
		y.end()
		return
	}
	y.host.after(yieldPerLock, func() { y.await(began) })
}

// ask calls the kernel back for a cached lock that readers cannot share, unless it has a callback already.
func (y *yield) ask(k *kernelLock) {
	if !k.isCached() || k.wanted != client.NL {
		return
	}
	if conflict(k.held, client.PR) {
		y.asked[k], k.wanted = true, client.PR
		y.host.tell(k, blocking, 0)
	}
}

// released is called when the kernel has weakened or unlocked a local lock. y may be nil.
func (y *yield) released(k *kernelLock) {
	if y == nil {
		return
	}
	delete(y.asked, k)
	if len(y.asked) == 0 {
		y.end()
	}
}

func (y *yield) end() {
	all := y.delegations
	y.delegations = nil
	for _, d := range all {
		d.yield = nil
		if len(d.writtenLocks()) == 0 {
			y.host.step(d, rangestate.YieldedAll)
		} else {
			y.host.step(d, rangestate.YieldedSome)
		}
	}
	for _, d := range all { // after the notes, as in reportLocks
		y.host.advance(d)
	}
}

// writtenLocks returns all local locks of the inodes that have a mode or a value block of which a reader must know.
func (d *delegation) writtenLocks() (locks []*kernelLock) {
	var written ranges.InodeSet
	for _, k := range d.locks {
		hasValue := k.invalid || !ranges.IsBlank(d.values[k])
		valueCounts := !ranges.HasCopy(k.name) || k.needsCopy()
		hasValueToShow := hasValue && valueCounts
		if conflict(k.held, client.PR) || hasValueToShow {
			written.Add(k.inode())
		}
	}
	for _, k := range d.locks {
		if written.Has(k.inode()) {
			locks = append(locks, k)
		}
	}
	slices.SortFunc(locks, compareNumbers)
	return locks
}

// needsCopy reports whether a program uses a name whose value block OCFS2 itself can do without.
func (k *kernelLock) needsCopy() bool {
	return k.newest.internal&isUserLock != 0 && ranges.HasCopy(k.name)
}

// inode is for a lock that can be delegated.
func (k *kernelLock) inode() ranges.Inode {
	inode, _ := ranges.Delegable(k.name)
	return inode
}
