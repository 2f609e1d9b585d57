package central

import (
	"errors"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client"
)

// The kernel takes no refusal, so a request that the lock servers reject is repeated. That must not happen to a journal replay: all
// nodes wait for it, and the locks that fill the table may be in use. The kernel does not mark the requests of a replay, so
// all that may belong to one are exempt:
//
//   - After the loss of a member, all requests for replayTime. Those of other users come between, in any number.
//   - A fixed number after that, and after the first start.
//   - GFS2's lock for a journal, and for replayTime after its grant those of inodes, since the journal is one. GFS2 also replays without
//     a recovery, when a node withdraws. A scan cannot use this: it needs another lock for each inode first.
//
// They are repeated with client.DuringRecovery, which passes the limits. It passes no retained lock: in a lockspace with views these
// wait for the fence and the view, never for a journal.

const (
	// recoveryLocks is how many new locks may pass the limits after a recovery. A mount takes about 30, and 3 for each journal.
	recoveryLocks = 256
	// replayLocks are added for each former member. The replay of a journal takes 3 locks with GFS2, and about 10 with OCFS2.
	replayLocks = 16
	// replayTime is how long the requests of a replay are expected after a recovery, and after the grant of a journal's lock.
	replayTime = 15 * time.Second
	// typeOfJournal begins the name of GFS2's lock for a journal.
	typeOfJournal = "       9"
	// typeOfMetadata begins the name of OCFS2's lock for an inode.
	typeOfMetadata = "M000000"
	// refusalShown is how long a refusal counts without a repetition.
	refusalShown = 3 * repeatPause
)

// refusal is what a lock knows of the rejections of its first task.
type refusal struct {
	// refusedSince is in Unix nanoseconds, 0 if the task was not rejected.
	refusedSince int64
	// exempt: the request may pass the limits.
	exempt bool
	// unblocks: its recall may pass them in any case; see Unblock.
	unblocks bool
}

// refusals is what a Space knows of rejections. The Space's mu guards it.
type refusals struct {
	name string
	// unlocks counts those of the kernel.
	unlocks int
	// exemptions is how many more new locks may pass the limits.
	exemptions int
	// Until these times all new locks pass the limits, and those of GFS2's inodes.
	allUntil, inodesUntil time.Time
	// oldest is the request that has been rejected for the longest time, and oldestAt when it was rejected last.
	oldest   Refused
	oldestAt time.Time
	// recallRefusedAt is when the servers last had no room for reports.
	recallRefusedAt time.Time
}

// Refused is a request of the kernel that the lock servers reject again and again.
type Refused struct {
	Resource string
	Since    time.Time
	Err      error
	// Reports is 0, or the number of local locks that a recall of the delegation Resource needs room for.
	Reports int
}

// Usage describes a lockspace of the kernel.
type Usage struct {
	Name string
	// Locks is how many locks and requests the kernel has.
	Locks int
	// Local is how many of them take no room at the servers.
	Local int
	// Recalled: requests wait until the servers have room for local locks, or those are released.
	Recalled bool
	// Unlocks is how many it has released since this process began.
	Unlocks int
	// Recovering: the kernel has not yet told this process all locks of an earlier one.
	Recovering bool
	// Refused is the oldest rejected request. Its Err is nil if there is none.
	Refused Refused
}

// Usage describes all lockspaces, in no order. It may wait for the lock servers during a recovery.
func (m *Master) Usage() []Usage {
	spaces := m.allSpaces()
	usage := make([]Usage, len(spaces))
	for i, s := range spaces {
		s.mu.Lock()
		usage[i] = Usage{Name: s.name, Locks: len(s.byNumber), Unlocks: s.unlocks, Recovering: s.former != nil}
		usage[i].Local = max(0, len(s.byNumber)+len(s.unlocking)-len(s.byLock)-len(s.delegations))
		usage[i].Recalled = time.Since(s.recallRefusedAt) < refusalShown
		if time.Since(s.oldestAt) < refusalShown {
			usage[i].Refused = s.oldest
		}
		s.mu.Unlock()
	}
	return usage
}

// exemptRecovery is called with the slots of a start of the kernel, before they replace s.slots. Journals may be replayed after the
// first start, which is a mount or follows a restart of the process, and after one without a former member.
func (s *Space) exemptRecovery(slots map[int]int) {
	isGone := func(x slot) bool { return slots[int(x.node)] != int(x.slot) }
	if len(s.slots) > 0 && !slices.ContainsFunc(s.slots, isGone) {
		return
	}
	s.exemptions = recoveryLocks + replayLocks*len(s.slots)
	if len(s.slots) > 0 {
		s.allUntil = time.Now().Add(replayTime)
		return
	}
	for _, k := range s.byNumber {
		if k.refusedSince != 0 && len(k.tasks) > 0 && k.tasks[0].kind == request { // its thread may hold what the replay needs
			s.exemptions++
		}
	}
}

// noteGrant is called for each grant to the kernel, and for each lock that was taken over.
func (s *Space) noteGrant(k *kernelLock) {
	k.exempt, k.unblocks = false, false
	if strings.HasPrefix(k.name, typeOfJournal) {
		s.inodesUntil = time.Now().Add(replayTime)
	}
}

// exempt decides whether a lock may pass the limits.
func (s *Space) exempt(k *kernelLock) {
	switch now := time.Now(); {
	case k.exempt:
	case now.Before(s.allUntil), strings.HasPrefix(k.name, typeOfJournal), now.Before(s.inodesUntil) && strings.HasPrefix(k.name, typeOfContent):
		k.exempt = true
	case s.exemptions > 0:
		k.exempt = true
		s.exemptions--
	}
}

// limitFlags returns the flags that the request for a new lock gets because of the limits.
func (s *Space) limitFlags(k *kernelLock) client.Flag {
	s.exempt(k)
	if k.exempt && k.refusedSince != 0 {
		return client.DuringRecovery
	}
	return s.replayFlags(k)
}

// replayFlags returns the flag with which the recall for a request needs no room. It cannot wait for a refusal, which only the holder gets.
// A replay locks the content or metadata of inodes, whereas a scan begins with their open locks.
func (s *Space) replayFlags(k *kernelLock) client.Flag {
	mayReplay := k.exempt || s.exemptions > 0 && !s.allUntil.IsZero() // conversions would use the exemptions up
	if k.unblocks || strings.HasPrefix(k.name, typeOfMetadata) && mayReplay || strings.HasPrefix(k.name, typeOfContent) && time.Now().Before(s.inodesUntil) {
		return client.DuringRecovery
	}
	return 0
}

// noteRefusal records that the first task of a lock was rejected, and returns the pause before it is repeated.
func (s *Space) noteRefusal(k *kernelLock, err error) time.Duration {
	now, isFirst := time.Now(), k.refusedSince == 0
	if isFirst {
		k.refusedSince = now.UnixNano()
	}
	isLimit := errors.Is(err, client.ErrLimit)
	if isLimit {
		s.noteLimit()
	}
	if isLimit && isFirst && k.exempt {
		return 0
	}
	s.showRefusal(Refused{Resource: k.name, Since: time.Unix(0, k.refusedSince), Err: err})
	return repeatPause
}

// noteLimit makes room after a rejection because of a limit.
func (s *Space) noteLimit() {
	if s.shed(); s.master.cfg.OnLimit != nil {
		s.master.cfg.OnLimit()
	}
}

// showRefusal keeps the oldest one for Usage.
func (s *Space) showRefusal(r Refused) {
	isOver := time.Since(s.oldestAt) >= refusalShown
	if isOver {
		s.log.Warn("kernel lock request rejected, retrying", "resource", r.Resource, "err", r.Err)
	}
	if isOver || !r.Since.After(s.oldest.Since) {
		s.oldest, s.oldestAt = r, time.Now()
	}
}
