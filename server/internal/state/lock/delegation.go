package lock

import (
	"math"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state/reason"
)

// A session may serve the byte ranges of a file by itself while no other one uses it: the file is
// delegated to it. For that it holds EX on a resource whose name follows from that of the file. Others
// that want a range there are refused with InUse and request that resource. So the session gets a
// blocking callback as for any lock, tells all ranges of the file, and then unlocks the resource.

// delegate returns the lock of the session to which a file is delegated, nil if there is none.
func (t *Table) delegate(lockspace uint32, file []byte) (found *lockRecord) {
	var buffer [MaxName]byte
	name := append(buffer[:0], ranges.Delegation("")...)
	if len(name)+len(file) > MaxName || t.space(lockspace).resources == 0 {
		return nil
	}
	resource := t.findResource(lockspace, append(name, file...))
	if resource == 0 {
		return nil
	}
	t.eachHolderWith(resource, heldIn(1<<EX), func(_ uint32, l *lockRecord) bool {
		if l.granted == EX {
			found = l
		}
		return found == nil
	})
	return found
}

// ReleaseEarlier releases the locks of a session in a lockspace whose IDs are below the given one: a process
// that takes over the session does not know them, and has told the ranges of the files that were delegated
// to the former one. Unlocked with their Number, or Refused with NoLockspace.
func (t *Table) ReleaseEarlier(s Session, lockspace uint32, before ID) Reply {
	if invariants {
		defer t.mustHold()
	}
	if t.session(s) == nil || !t.joined(lockspace, s) {
		return refuse(reason.NoLockspace)
	}
	reply := Reply{Outcome: Unlocked}
	t.grantTouched(t.endLocks(t.session(s), func(l *lockRecord) fate {
		if l.id >= before || t.resources.Get(l.resource).lockspace != lockspace {
			return kept
		}
		reply.Number++
		return released
	}, nil))
	return reply
}

// servedRoom returns how many ranges a session may serve in a lockspace, besides the first of each file. The table learns of them
// too late to refuse them, so all sessions there together get no more than the reserve's part of what is free.
func (t *Table) servedRoom(lockspace uint32) uint32 {
	if t.limits.Locks == 0 {
		return math.MaxInt32
	}
	free := t.limits.Locks - min(uint64(t.records()), t.limits.Locks)
	return uint32(min(free/reservePart/uint64(max(1, len(t.space(lockspace).Members))), math.MaxInt32))
}

// checkDelegation refuses a request for a range of a file that is delegated to another session. It
// reports whether the file is delegated to this one.
func (t *Table) checkDelegation(s Session, req *RangeRequest) (own bool, why reason.Reason) {
	if req.Flags&RangeFlock != 0 {
		return false, reason.None
	}
	l := t.delegate(req.Lockspace, req.Name)
	switch {
	case l == nil:
		return false, reason.None
	case l.session != s || l.entry != 0:
		return false, reason.InUse
	}
	return true, reason.None
}
