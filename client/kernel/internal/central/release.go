package central

import (
	"context"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

// This file decides when a down-conversion or an unlock goes to the servers, and when the kernel gets its answer.

// leaveLimit bounds SendReleases: other nodes may wait for locks that only the leave releases.
const leaveLimit = 5 * time.Second

// isPlain reports whether the servers have the lock, it belongs to an inode, and nothing but a deferred release is outstanding.
func (k *kernelLock) isPlain() bool {
	_, isOfInode := ranges.Delegable(k.name)
	isIdle := len(k.tasks) == 0 || k.deferred
	return isOfInode && isIdle && k.in == nil && k.marks == 0 && !k.writing
}

// mayDefer reports whether a down-conversion or an unlock can wait. It is called before the lock takes the new flags and mode.
func (s *Space) mayDefer(k *kernelLock) bool {
	switch {
	case !k.isPlain():
		return false
	case k.deferred: // it would take the place of the earlier release, so it must not free anything more
		return k.mode == client.NL
	case k.wanted != client.NL, k.expectsTry():
		return false
	}
	return s.backlog.countRelease()
}

// isOfApplication reports whether an application decides when the lock is released, and can tell other nodes so.
func (k *kernelLock) isOfApplication() bool { return k.isFlock() || k.newest.internal&isUserLock != 0 }

// expectsTry reports whether the release may decide a try of another node, which causes no callback. That is so for applications,
// and after a try of this node: the nodes find out in that way which of them frees a deleted inode.
func (k *kernelLock) expectsTry() bool {
	if k.mode == client.NL {
		return false
	}
	return k.isOfApplication() || k.newest.flags&flagNoQueue != 0
}

// slowsKernel reports whether an unlock is answered late, because another node's try could overtake it behind a long backlog. OCFS2 waits
// for each unlock, so that also keeps its backlog short.
func (s *Space) slowsKernel(k *kernelLock) bool {
	isOpen := k.name[0] == 'O' && k.mode != client.NL
	return s.backlog.isLong() && (isOpen || k.expectsTry())
}

// weakenToNull does what a file system could have done itself before an unlock, so that the kernel need not wait for the servers. They
// know that no one waits for a down-conversion, and commit it together with the releases of other nodes.
func (s *Space) weakenToNull(k *kernelLock) {
	if k.mode == client.NL {
		return
	}
	k.mode = client.NL
	s.endWrite(k)
	s.add(k, task{kind: weaken, mode: client.NL})
}

// deferUnlock answers an unlock, and frees its number. The note says first that the lock has written nothing.
func (s *Space) deferUnlock(k *kernelLock) {
	k.mode = client.NL
	s.endWrite(k)
	delete(s.byNumber, k.number)
	s.unlocking[k.number] = k
	s.backlog.add(k, task{kind: unlock})
	s.tell(k, unlockReply, unlocked)
}

// commitNow is called whenever the kernel waits for the result of a release. The master holds an entry for which no one seems to wait,
// so a request without effect follows that release.
func (s *Space) commitNow() { s.locks.Release(s.ofServers(noLock)) }

// SendReleases is called before the lockspace of the servers is left. It waits until they have the deferred releases, for five seconds at
// most. The leave releases the rest in one step.
func (s *Space) SendReleases(ctx context.Context) {
	for began := time.Now(); time.Since(began) < leaveLimit; {
		s.mu.Lock()
		isDone := s.isOver() || s.backlog.isDone()
		s.mu.Unlock()
		if isDone || s.master.await(ctx.Done(), portionPause) {
			return
		}
	}
}
