package lock

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
)

// The ranges that a session hands back with a delegation are held already, and the table may have filled since it was told how many it may
// serve. From UserLevel on, those beyond the session's step of the reserve are its overdraft. They count for the session and its user, but
// take nothing from others, since they are not part of what is used. Whatever the session gives up repays the overdraft first.

// Overdraft returns how many ranges and requests for ranges of a session do not count for Limits.Locks.
func (t *Table) Overdraft(s Session) uint64 {
	if o := t.session(s); o != nil {
		return uint64(o.overdraft)
	}
	return 0
}

// Overdraft sets that of a session. It follows the last RangeFile.
func (r *Restore) Overdraft(s Session, n uint64) error {
	o := r.table.session(s)
	if n > uint64(o.ranges) {
		return fmt.Errorf("session %d has an overdraft of %d with %d ranges and requests for them", s, n, o.ranges)
	}
	r.table.overdraw(o, int(n))
	return nil
}

// overdraw adds to the overdraft of a session, or repays as much as there is of a negative amount.
func (t *Table) overdraw(o *session, by int) {
	by = max(by, -o.overdraft)
	o.overdraft += by
	o.account.overdraft += by
	t.overdraft += by
}

// stepRoom returns how many more locks and ranges a session may have before it reaches its step. There must be a limit.
func (t *Table) stepRoom(o *session) int {
	used := t.records()
	return max(0, lockReserve(t.limits.Locks).room(t.demandOf(o, used), used))
}

// rangeRoom is servedRoom for byte ranges, which keeps to the session's step.
func (t *Table) rangeRoom(o *session, lockspace uint32) uint32 {
	room := t.servedRoom(lockspace)
	switch {
	case t.level < UserLevel || t.limits.Locks == 0:
		return room
	case o.overdraft > 0:
		return 0
	}
	return uint32(min(int(room), t.stepRoom(o)))
}

// handBack is changeRanges for a request in a file that is delegated to its session.
func (t *Table) handBack(o *session, change func(*byterange.Step)) {
	if t.level < UserLevel || t.limits.Locks == 0 {
		t.changeRanges(func(at *byterange.Step) {
			at.Room = -1
			change(at)
		})
		return
	}
	room, before := t.stepRoom(o), o.ranges
	t.changeRanges(func(at *byterange.Step) {
		at.Room = -1
		if t.ignoresItsRoom(o) {
			at.Room = room
		}
		change(at)
	})
	t.overdraw(o, max(0, o.ranges-before-room))
}

// ignoresItsRoom reports whether overdrafts have become as large as the table, and a user's is more than rangeRoom ever is. This bounds
// the memory for an application that has a client of its own.
func (t *Table) ignoresItsRoom(o *session) bool {
	most := int(max(t.limits.Locks, recoveryRoom))
	return t.overdraft >= most && o.account.overdraft > most/reservePart && o.account.Kind != UserDaemon
}

// debtor is a session with an overdraft whose ranges are changing, and how many it had before.
type debtor struct {
	session Session
	ranges  int
}

// noteDebtor precedes each change of the number of a session's ranges.
func (t *Table) noteDebtor(o *session) {
	if o.overdraft > 0 && !slices.ContainsFunc(t.debtors, func(d debtor) bool { return d.session == o.number }) {
		t.debtors = append(t.debtors, debtor{o.number, o.ranges})
	}
}

// repay ends a change of ranges. Only the sum counts, since a range that changes is taken out and put in again.
func (t *Table) repay() {
	for _, d := range t.debtors {
		o := t.session(d.session)
		t.overdraw(o, min(0, o.ranges-d.ranges))
	}
	t.debtors = t.debtors[:0]
}

func (t *Table) checkOverdrafts() error {
	sum := 0
	for i := range t.sessions {
		o := &t.sessions[i]
		if sum += o.overdraft; o.overdraft < 0 || o.overdraft > o.ranges {
			return fmt.Errorf("session %d has an overdraft of %d with %d ranges and requests for them", o.number, o.overdraft, o.ranges)
		}
	}
	if sum != t.overdraft {
		return fmt.Errorf("the overdrafts are counted as %d, and are %d", t.overdraft, sum)
	}
	return nil
}
