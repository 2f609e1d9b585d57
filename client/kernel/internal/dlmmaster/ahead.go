package dlmmaster

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lock_gulmd/client"
)

// GFS2 requests two locks for each inode that it makes or finds, one after the other, and inodes that are made together have their
// numbers in a row. Each lock would wait for a commit. So the master requests those of the next inodes ahead.
//
// Other nodes notice no more than a short wait. Once one wants such a lock, or the kernel something else, all of them are unlocked. Also a
// request that must not wait is not refused because of them: GFS2 takes that as a sign that another node has the inode open, and will delete
// it.

const (
	// maxAhead is for how many inodes locks are requested ahead at most.
	maxAhead = 16
	// pauseAhead is for how many inodes none are after another node has wanted one.
	pauseAhead = 64
)

// typesOfInode begin the names of an inode's locks, in the order in which GFS2 requests them: that of all nodes which have it open, and
// that of its content.
var typesOfInode = [2]string{"       5", "       2"}

// ahead has the locks that the kernel will probably request next.
type ahead struct {
	// locks are in the order in which the kernel should request them. They are in byNumber under the numbers that it will probably use:
	// it gives a new lock the lowest one that is free.
	locks []*kernelLock
	// inode is the newest one whose locks the kernel has requested, and modes how. step is how far it was from the one before, and steps how
	// often that was the same.
	inode, step uint64
	steps       int
	modes       [2]int32
	// next is the inode after those with locks, and number the kernel's number of its first lock.
	next   uint64
	number uint32
}

func (a *ahead) has(k *kernelLock) bool { return slices.Contains(a.locks, k) }

func (a *ahead) remove(k *kernelLock) {
	a.locks = slices.DeleteFunc(a.locks, func(x *kernelLock) bool { return x == k })
}

func nameOfInode(kind int, inode uint64) string {
	return fmt.Sprintf("%s%16x", typesOfInode[kind], inode)
}

// parseInode returns which lock of an inode has this name.
func parseInode(name string) (kind int, inode uint64, ok bool) {
	for kind, begin := range typesOfInode {
		if digits, ok := strings.CutPrefix(name, begin); ok && len(digits) == 16 {
			inode, err := strconv.ParseUint(strings.TrimLeft(digits, " "), 16, 64)
			return kind, inode, err == nil
		}
	}
	return 0, 0, false
}

// takeAhead lets the kernel have the lock that was requested ahead. It returns false if that is not what the kernel wants.
func (s *Space) takeAhead(m *message) bool {
	k := s.byNumber[m.sent]
	if !s.ahead.has(k) || k.name != string(m.extra) || k.newest.requested != m.requested {
		s.endAhead()
		return false
	}
	s.ahead.remove(k)
	k.remember(m)
	if len(k.tasks) > 0 {
		k.tasks[0].answer = requestReply
	} else {
		s.tell(k, requestReply, granted)
	}
	return true
}

// lookAhead requests the locks of the next inodes after the kernel has requested one, if it was as far from the one before as that was
// from its own.
func (s *Space) lookAhead(m *message) {
	kind, inode, ok := parseInode(string(m.extra))
	if !ok {
		return
	}
	a := &s.ahead
	a.modes[kind] = m.requested
	if kind == 0 {
		return
	}
	if step := inode - a.inode; step != a.step {
		a.step, a.steps = step, 0
	}
	a.inode = inode
	a.steps++
	const (
		enough  = 3
		maxStep = 64
	)
	mayRead := min(a.modes[0], a.modes[1]) >= int32(client.CW) // others cannot write the value block until the kernel gets it
	count := min(2*(a.steps-enough+1), maxAhead)
	if a.step == 0 || a.step > maxStep || !mayRead || len(a.locks) > count { // more than half are left
		return
	}
	if len(a.locks) == 0 {
		a.next, a.number = inode+a.step, m.sent+1
	}
	for ; a.next <= inode+uint64(max(count, 0))*a.step; a.next += a.step {
		for kind, mode := range a.modes {
			for s.byNumber[a.number] != nil {
				a.number++
			}
			k := &kernelLock{number: a.number, name: nameOfInode(kind, a.next), newest: message{requested: mode}, unused: true}
			s.byNumber[k.number], a.locks = k, append(a.locks, k)
			a.number++
			s.add(k, task{kind: request, isAhead: true, mode: client.Mode(mode), flags: client.Value | client.Unused | flagNoQueue})
		}
	}
}

// refuseAhead is for a lock that others have. If the kernel has requested it by now, it waits.
func (s *Space) refuseAhead(k *kernelLock) {
	delete(s.byLock, k.lock)
	if k.tasks[0].answer != 0 {
		k.tasks, k.lock = nil, nil
		s.wait(k, request, requestReply, nil)
	} else {
		s.ahead.remove(k)
		if s.byNumber[k.number] == k {
			delete(s.byNumber, k.number)
		}
		s.noteAnswered(k, true)
		if k.next != nil {
			s.request(k.next)
		}
	}
	s.pauseAhead()
}

// pauseAhead leaves the inodes to other nodes for a while.
func (s *Space) pauseAhead() {
	s.endAhead()
	s.ahead.steps = -pauseAhead
}

// endAhead unlocks what the kernel has not requested. A request that is under way is unlocked after its result.
func (s *Space) endAhead() {
	if len(s.ahead.locks) == 0 {
		return
	}
	locks := s.ahead.locks
	s.ahead.steps, s.ahead.locks = 0, nil
	for _, k := range locks {
		if len(k.tasks) == 0 { // else the kernel's next lock with the number waits
			delete(s.byNumber, k.number)
		}
		s.add(k, task{kind: unlock})
	}
}
