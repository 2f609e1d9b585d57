package central

import (
	"strings"
	"time"

	"lock_gulmd/client"
)

// The kernel completes a down-conversion without waiting for the master. A request that does not wait (a try) may follow it on another
// node and still reach the lock servers first. The kernels' own DLM has this race too, but here a release passes through a process, which
// a busy machine delays. So a try fails only after a repetition, which gives the release at least the time of a commit.
//
// flock needs more. Its unlock returns before the file system has begun to release the lock: OCFS2 converts it in the background, and GFS2
// only when the first try asks for it.

var (
	tryPauses   = []time.Duration{2 * time.Millisecond}
	flockPauses = []time.Duration{2 * time.Millisecond, 16 * time.Millisecond, 64 * time.Millisecond}
)

// typeOfOpen begins the name of GFS2's iopen lock, which a node holds in PR while it has the inode open or cached.
const typeOfOpen = "       5"

func (k *kernelLock) isOpenLock() bool {
	return strings.HasPrefix(k.name, typeOfOpen) && k.newest.internal&isUserLock == 0
}

// openTryWait is how long a try for an iopen lock stays in the servers' queue. The holders were called back a commit earlier.
const openTryWait = 10 * time.Millisecond

// waitsBeforeTry reports whether the first task is GFS2's try for the iopen lock of a deleted inode, and has not been made yet. Nodes that
// only cache the inode give way when they are called back. So the request first waits for a moment, and is granted in the commit of their
// releases. It is never refused without a real try: GFS2 would leave the inode's space to a holder that may not exist.
func (k *kernelLock) waitsBeforeTry() bool {
	if len(k.tasks) == 0 {
		return false
	}
	x := &k.tasks[0]
	isFirstTry := x.kind == convert && x.flags&notifyingTry == notifyingTry && x.tries == 0
	return k.isOpenLock() && isFirstTry && k.mode == client.NL
}

// notifyingTry are the flags of a try that calls the holders back.
const notifyingTry = flagNoQueue | client.NotifyHolders

// limitWaitBeforeTry is called when the servers have queued the first task.
func (s *Space) limitWaitBeforeTry(k *kernelLock) {
	if !k.waitsBeforeTry() {
		return
	}
	s.after(openTryWait, func() {
		if k.waitsBeforeTry() {
			s.stopWaiting(k)
		}
	})
}

// isFirstFlock reports whether the kernel's newest request is the first try for a call of flock. GFS2 makes two more by itself.
func (k *kernelLock) isFirstFlock() bool {
	const ocfs2Type, ocfs2Length = "F000000", 31
	if k.newest.internal&isUserLock != 0 {
		return false
	}
	if strings.HasPrefix(k.name, typeOfFlock) {
		return k.newest.flags&uint32(client.NotifyHolders) != 0
	}
	return len(k.name) == ocfs2Length && strings.HasPrefix(k.name, ocfs2Type)
}

// tryAgain repeats a try that has failed. It returns false if the failure is final.
func (s *Space) tryAgain(k *kernelLock) bool {
	x, pauses := &k.tasks[0], tryPauses
	if k.isFirstFlock() {
		pauses = flockPauses
	}
	if int(x.tries) >= len(pauses) {
		return false
	}
	x.flags &^= client.NotifyHolders
	x.tries++
	s.repeat(k, pauses[x.tries-1])
	return true
}
