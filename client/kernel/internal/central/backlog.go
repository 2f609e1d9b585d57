package central

import (
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

// A kernel evicts inodes much faster than the log takes their releases, and all requests of a node reach the servers in one order. So
// releases that no one waits for stay here, and enter that order in portions. Meanwhile the servers have more than the kernel, which is
// safe, and the notes are those of a request under way, so the next process completes it.
//
// The servers get the messages about an inode in the kernel's order: whatever is not deferred itself first sends the deferred releases of its
// inode, and so does a callback. A node that gets one lock of an inode may try the others next, and a try causes no callback.

const (
	// portion is about what a log entry takes from one node. Other requests wait behind two portions at most.
	portion = 128
	// portionPause is how long releases wait for their portion to fill.
	portionPause = 20 * time.Millisecond
	// The first promptReleases after quietTime without any are not deferred.
	promptReleases, quietTime = 16, time.Second
)

// releaser is what a backlog needs of its Space.
type releaser interface {
	// start sends the first task of a lock.
	start(k *kernelLock)
	after(pause time.Duration, f func())
}

// backlog has the deferred releases of a Space, whose mu guards it.
type backlog struct {
	space releaser
	// ranges has each lock with deferred once, count in all. order has the keys of ranges, the oldest first.
	ranges map[uint32][]deferredLock
	order  []uint32
	count  int
	// sent have left ranges, and have no answer.
	sent map[*kernelLock]bool
	// isTimed: a timer sends what fills no portion.
	isTimed bool
	// recent counts the releases since the last quiet time. The newest was at recentAt.
	recent   int
	recentAt time.Time
}

type deferredLock struct {
	inode ranges.Inode
	lock  *kernelLock
}

func newBacklog(space releaser) backlog {
	return backlog{space: space, ranges: map[uint32][]deferredLock{}, sent: map[*kernelLock]bool{}}
}

// hasRange reports whether a range has deferred releases.
func (b *backlog) hasRange(number uint32) bool { return len(b.ranges[number]) > 0 }

// isLong reports whether more releases wait than can be under way at once.
func (b *backlog) isLong() bool { return b.count >= 2*portion }

// isDone reports whether the servers have answered all releases.
func (b *backlog) isDone() bool { return b.count == 0 && len(b.sent) == 0 }

// countRelease counts a release that could wait, and reports whether it is part of a burst.
func (b *backlog) countRelease() (isBurst bool) {
	if time.Since(b.recentAt) >= quietTime {
		b.recent = 0
	}
	b.recent++
	b.recentAt = time.Now()
	return b.recent > promptReleases
}

// add makes a release the only task of a lock. An unlock takes the place of a deferred conversion to NL.
func (b *backlog) add(k *kernelLock, x task) {
	k.tasks = []task{x}
	if k.deferred {
		return
	}
	k.deferred = true
	inode := k.inode()
	locks, ok := b.ranges[inode.Range()]
	if !ok {
		b.order = append(b.order, inode.Range())
	}
	b.ranges[inode.Range()] = append(locks, deferredLock{inode, k})
	b.count++
	b.advance(portion)
}

// answered is called for each answer of the servers about a lock.
func (b *backlog) answered(k *kernelLock) {
	if b.sent[k] {
		delete(b.sent, k)
		b.advance(portion)
	}
}

// advance sends a portion if at least so many releases wait, and no more than a portion is under way. An answer or a timer calls it again.
func (b *backlog) advance(least int) {
	if b.count >= least && len(b.sent) <= portion {
		b.sendPortion()
	}
	isCalledAgain := b.isTimed || len(b.sent) > portion
	if len(b.order) == 0 || isCalledAgain {
		return
	}
	b.isTimed = true
	b.space.after(portionPause, func() {
		b.isTimed = false
		b.advance(0)
	})
}

// sendPortion sends the oldest releases of the oldest ranges.
func (b *backlog) sendPortion() {
	for n := 0; n < portion && len(b.order) > 0; {
		number := b.order[0]
		if locks := b.ranges[number]; len(locks) > 0 {
			b.ranges[number] = locks[1:]
			b.send(locks[0].lock)
			n++
		} else {
			delete(b.ranges, number)
			b.order = b.order[1:]
		}
	}
}

// sendInode sends the deferred releases for the inode of a resource.
func (b *backlog) sendInode(name string) {
	if b.count == 0 {
		return
	}
	inode, ok := ranges.Delegable(name)
	if !ok {
		return
	}
	for _, k := range b.take(inode.Range(), func(x ranges.Inode) bool { return x == inode }) {
		if k.isEnding() && k.lock.Mode() != client.NL { // other nodes may be releasing the inode too; see weakenToNull
			k.tasks = slices.Insert(k.tasks, 0, task{kind: weaken, mode: client.NL})
		}
		b.send(k)
	}
}

// sendRange sends the deferred releases of a range, whose delegation is about to change.
func (b *backlog) sendRange(number uint32) {
	for _, k := range b.take(number, func(ranges.Inode) bool { return true }) {
		b.send(k)
	}
}

// take removes the locks of some inodes from a range. The caller sends them.
func (b *backlog) take(number uint32, match func(ranges.Inode) bool) (due []*kernelLock) {
	if !b.hasRange(number) {
		return nil
	}
	b.ranges[number] = slices.DeleteFunc(b.ranges[number], func(x deferredLock) bool {
		if !match(x.inode) {
			return false
		}
		due = append(due, x.lock)
		return true
	})
	return due
}

func (b *backlog) send(k *kernelLock) {
	k.deferred = false
	b.sent[k] = true
	b.count--
	b.space.start(k)
}
