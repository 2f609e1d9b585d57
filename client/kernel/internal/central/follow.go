package central

import (
	"strings"

	"lock_gulmd/client"
)

// A program that locks a file with flock uses the file next. So a node that gets the lock of flock wants the one of the inode's content
// then. If that was so before, the kernel is told at once to give up both, and the second one need not wait for two messages more.

// These begin the names of GFS2's locks for the content of an inode and for flock. The number of the inode follows.
const typeOfContent, typeOfFlock = "       2", "       6"

const (
	// maxFollowed is for how many inodes that is remembered.
	maxFollowed = 1024
	// maxFollows is how often the content follows before another node has to want it again.
	maxFollows = 16
)

// followed has the inodes whose content other nodes have wanted after the lock of flock.
type followed struct {
	// given is the number of the inode, as the names have it, whose lock of flock was given up last.
	given   string
	content map[string]*follower
}

type follower struct {
	lock *kernelLock
	left int
}

// noteFollower is called when others want a lock.
func (f *followed) noteFollower(k *kernelLock) {
	inode, isContent := strings.CutPrefix(k.name, typeOfContent)
	if !isContent || inode != f.given {
		return
	}
	if f.content == nil || len(f.content) == maxFollowed {
		f.content = map[string]*follower{}
	}
	f.content[inode] = &follower{k, maxFollows}
}

// giveFollower is called when the kernel has given up a lock that others want.
func (s *Space) giveFollower(k *kernelLock) {
	inode, isFlock := strings.CutPrefix(k.name, typeOfFlock)
	if !isFlock {
		return
	}
	s.given = inode
	f := s.content[inode]
	if f == nil {
		return
	}
	if f.left--; f.left == 0 || s.byNumber[f.lock.number] != f.lock {
		delete(s.content, inode)
	} else if f.lock.wanted == client.NL && f.lock.mode != client.NL {
		f.lock.wanted = client.EX
		s.tell(f.lock, blocking, 0)
	}
}
