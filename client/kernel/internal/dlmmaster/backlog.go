package dlmmaster

import (
	"context"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/inoderange"
)

// A kernel evicts inodes much faster than the log takes their releases, and all requests of a node reach the servers in one order. So
// releases that no one waits for stay here, and enter that order in portions. Meanwhile the servers have more than the kernel, which is
// safe, and the notes are those of a request under way, so the next process completes it.

const (
	// portion is about what a log entry takes from one node. Other requests wait behind two portions at most.
	portion = 128
	// portionPause is how long releases wait for their portion to fill.
	portionPause = 20 * time.Millisecond
	// The first promptReleases after quietTime without any are not deferred.
	promptReleases, quietTime = 16, time.Second
	// leaveLimit bounds SendReleases: other nodes may wait for locks that only the leave releases.
	leaveLimit = 5 * time.Second
)

// backlog has the deferred releases of a Space, whose mu guards it.
type backlog struct {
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
	inode inoderange.Inode
	lock  *kernelLock
}

// mayDefer reports whether a down-conversion or an unlock can wait. It is called before the lock takes the new flags and mode.
func (s *Space) mayDefer(k *kernelLock) bool {
	if k.deferred || k.writing {
		return !k.writing
	}
	if _, ok := inoderange.Delegable(k.name); !ok || k.in != nil || len(k.tasks) > 0 || k.marks != 0 || k.wanted != client.NL || k.expectsTry() {
		return false
	}
	b := &s.backlog
	if time.Since(b.recentAt) >= quietTime {
		b.recent = 0
	}
	b.recent, b.recentAt = b.recent+1, time.Now()
	return b.recent > promptReleases
}

// expectsTry reports whether the release may decide a try of another node, which causes no callback. That is so for programs and
// flock, and after a try of this node: the nodes find out in that way which of them frees a deleted inode.
func (k *kernelLock) expectsTry() bool {
	return k.mode != client.NL && (k.isFlock() || k.newest.internal&isUserLock != 0 || k.newest.flags&flagNoQueue != 0)
}

// slowsKernel reports whether an unlock is answered late to keep the backlog short. OCFS2 waits for each, and its tries cause no
// callbacks. Below level 3 they never find an open lock that is unlocked. GFS2 cannot be slowed.
func (s *Space) slowsKernel(k *kernelLock) bool {
	isOpen := k.name[0] == 'O' && k.mode != client.NL
	return isOpen && (!s.shares || s.backlog.count >= 2*portion)
}

// deferUnlock answers an unlock, and frees its number. The note says first that the lock has written nothing.
func (s *Space) deferUnlock(k *kernelLock) {
	k.mode = client.NL
	s.endWrite(k)
	delete(s.byNumber, k.number)
	s.unlocking[k.number] = k
	s.deferRelease(k, task{kind: unlock})
	s.tell(k, unlockReply, unlocked)
}

// deferRelease makes a release the only task of a lock. It replaces a deferred one, which it includes.
func (s *Space) deferRelease(k *kernelLock, x task) {
	if k.deferred {
		k.tasks[0] = x
		return
	}
	b := &s.backlog
	if b.ranges == nil {
		b.ranges, b.sent = map[uint32][]deferredLock{}, map[*kernelLock]bool{}
	}
	inode, _ := inoderange.Delegable(k.name)
	locks, ok := b.ranges[inode.Range()]
	if !ok {
		b.order = append(b.order, inode.Range())
	}
	k.tasks, k.deferred, b.ranges[inode.Range()] = []task{x}, true, append(locks, deferredLock{inode, k})
	b.count++
	s.sendPortion(portion)
}

// sendPortion sends the oldest releases if at least so many wait, and no more than a portion is under way.
func (s *Space) sendPortion(least int) {
	b := &s.backlog
	if b.count >= least && len(b.sent) <= portion {
		for n := 0; n < portion && len(b.order) > 0; {
			number := b.order[0]
			if locks := b.ranges[number]; len(locks) > 0 {
				b.ranges[number] = locks[1:]
				s.sendRelease(locks[0].lock)
				n++
			} else {
				delete(b.ranges, number)
				b.order = b.order[1:]
			}
		}
	}
	if len(b.order) > 0 && len(b.sent) <= portion && !b.isTimed {
		b.isTimed = true
		s.after(portionPause, func() {
			b.isTimed = false
			s.sendPortion(0)
		})
	}
}

func (s *Space) sendRelease(k *kernelLock) {
	k.deferred, s.backlog.sent[k] = false, true
	s.backlog.count--
	s.start(k)
}

// noteReleased is called for each answer of the servers about a lock.
func (s *Space) noteReleased(k *kernelLock) {
	if s.backlog.sent[k] && !s.isOver() {
		delete(s.backlog.sent, k)
		s.sendPortion(portion)
	}
}

// sendInode sends the deferred releases for the inode of a resource. Whoever needs one of its locks may try the others next.
func (s *Space) sendInode(name string) {
	if s.backlog.count == 0 {
		return
	}
	if inode, ok := inoderange.Delegable(name); ok {
		s.sendMatching(inode.Range(), func(x inoderange.Inode) bool { return x == inode })
	}
}

// sendRange sends the deferred releases of a range, whose delegation is about to change.
func (s *Space) sendRange(number uint32) {
	s.sendMatching(number, func(inoderange.Inode) bool { return true })
}

func (s *Space) sendMatching(number uint32, match func(inoderange.Inode) bool) {
	if locks := s.backlog.ranges[number]; len(locks) > 0 {
		s.backlog.ranges[number] = slices.DeleteFunc(locks, func(x deferredLock) bool {
			if match(x.inode) {
				s.sendRelease(x.lock)
			}
			return match(x.inode)
		})
	}
}

// SendReleases is called before the lockspace of the servers is left. It waits until they have the deferred releases, for five seconds at
// most. The leave releases the rest in one step.
func (s *Space) SendReleases(ctx context.Context) {
	for began := time.Now(); time.Since(began) < leaveLimit; {
		s.mu.Lock()
		isDone := s.isOver() || s.backlog.count+len(s.backlog.sent) == 0
		s.mu.Unlock()
		if isDone || s.master.await(ctx.Done(), portionPause) {
			return
		}
	}
}
