package lock

import (
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/slab"
)

// RangeFlock makes a request for a range one in the way of flock(2): for the whole
// file, which does not conflict with the ranges of the same name. Only with RangeLock,
// RangeUnlock, RangeTest and RangeClose.
const RangeFlock Flags = 0x2

const rangeFlags = NoQueue | RangeFlock | Timeout | NoDlckWt

// RangeRequest is about byte ranges of a file: a name within a lockspace, which
// has nothing to do with the resource of that name.
type RangeRequest struct {
	// ID names a request that has to wait, as that of a lock does: it must not be
	// in use. Unused with NoQueue.
	ID ID
	// Lockspace is a number from Join.
	Lockspace uint32
	// Name of the file, 1 to MaxName bytes; not kept. Without one, RangeClose is
	// about all files of the lockspace.
	Name []byte
	// Owner is the session's number for the process or open file, the same as
	// WaitOptions.Owner.
	Owner uint64
	// Span has the first and the last offset, 0 to byterange.Max; not with RangeFlock and
	// RangeClose.
	byterange.Span
	// Flags: NoQueue, RangeFlock, Timeout, NoDlckWt.
	Flags Flags
	// Timeout bounds the wait, milliseconds; it goes with the flag Timeout.
	Timeout uint32
	// After is the last conflict of the previous page of a RangeTest. Skip is how many more it leaves out; only stored logs have it.
	After byterange.Position
	Skip  uint64
}

// MaxConflicts is how many conflicts one RangeTest, or holders one Query, returns at most.
const MaxConflicts = 256

// searchSteps is how many ranges and requests a search for a deadlock looks at within a request, from byterange.BoundedLevel on.
// It decides about results. The master completes longer searches.
const searchSteps = 256

// RangeLock asks for a range: Granted, Queued (an EventGranted or EventDenied
// follows, which the session acknowledges with an Unlock of the ID), or Refused
// with TryFailed, Deadlock, Limit, MaxLocks, Invalid, NoLockspace, or InUse if the file is
// delegated to another session; that changes nothing.
// What is granted replaces what the owner had there, in one step. With RangeFlock
// the owner lets go of another kind first, whether or not the new one is granted.
func (t *Table) RangeLock(s Session, req RangeRequest) Reply {
	if invariants {
		defer t.mustHold()
	}
	o, why := t.checkRange(s, &req, rangeFlags)
	if why != reason.None {
		return refuse(why)
	}
	if (req.Flags&Timeout != 0) != (req.Timeout != 0) || req.Flags&NoQueue == 0 && (req.ID == 0 || t.inUse(o, req.ID)) {
		return refuse(reason.Invalid)
	}
	delegated, why := t.checkDelegation(s, &req)
	if why != reason.None {
		return refuse(why)
	}

	if req.Flags&NoQueue != 0 || delegated {
		t.releaseDueRanges(s, &req, 1)
	}

	var r byterange.Reply
	lock := func(at *byterange.Step) {
		if !delegated { // a downgrade may split a range as an unlock may
			t.keepRangeReserve(o, at, func() bool { return t.ranges.Covers(req.owner(s), req.file(), req.Span) })
		}
		r = t.ranges.Lock(at, byterange.Request{
			Owner: req.owner(s), File: req.file(), Span: req.Span, ID: uint64(req.ID),
			Wait: req.Flags&NoQueue == 0, NoVictim: req.Flags&NoDlckWt != 0, Timeout: req.Timeout,
			// An owner that holds something must not wait for its turn. Which owner holds a
			// lock is not known without looking at all of them.
			Fair: t.space(req.Lockspace).FairRanges && o.locks.count == 0,
			Held: delegated,
		})
	}
	if delegated { // the range exists already: the session tells it before others can have the file
		t.handBack(o, lock)
	} else {
		t.changeRanges(lock)
	}
	switch r.Outcome {
	case byterange.Granted:
		return Reply{Outcome: Granted, Mode: rangeMode(req.Kind), Token: r.Token}
	case byterange.Queued:
		return Reply{Outcome: Queued, Mode: rangeMode(req.Kind)}
	default:
		return refuse(r.Reason)
	}
}

// rangeMode is a kind of range as a mode: PR to read, EX to write.
func rangeMode(k byterange.Kind) Mode {
	if k == byterange.Read {
		return PR
	}
	return EX
}

// RangeUnlock gives up what the owner holds of the range: Unlocked, also if
// that is nothing, or Refused with MaxLocks if a range would be split and there may
// be no more, Invalid or NoLockspace. What the owner waits for is not touched.
func (t *Table) RangeUnlock(s Session, req RangeRequest) Reply {
	if invariants {
		defer t.mustHold()
	}
	o, why := t.checkRange(s, &req, RangeFlock)
	if why == reason.None {
		t.giveUpRanges(s, func(at *byterange.Step) {
			t.keepRangeReserve(o, at, func() bool { return true })
			why = t.ranges.Unlock(at, req.owner(s), req.file(), req.Start, req.End)
		})
	}
	if why != reason.None {
		return refuse(why)
	}
	return Reply{Outcome: Unlocked}
}

// RangeTest says what keeps a range from being granted at once: Granted without a
// token if nothing does, TryFailed with Conflicts otherwise, of which it returns
// MaxConflicts at most; or Refused with Invalid, NoLockspace, or InUse as by RangeLock. From level 2 on, Granted for a file that is
// delegated to the session has rangeRoom plus one as its Number.
func (t *Table) RangeTest(s Session, req RangeRequest) Reply {
	if invariants {
		defer t.mustHold()
	}
	if _, why := t.checkRange(s, &req, RangeFlock); why != reason.None {
		return refuse(why)
	}
	delegated, why := t.checkDelegation(s, &req)
	if why != reason.None {
		return refuse(why)
	}
	skip := int(min(req.Skip, 1<<30))
	if !delegated { // a new delegate tests the whole file, and gives the delegation back if anything is left there
		t.releaseDueRanges(s, &req, skip+MaxConflicts+1)
	}
	found, more := t.ranges.Test(req.owner(s), req.file(), req.Span, byterange.Page{After: req.After, Skip: skip, Limit: MaxConflicts})
	if len(found) == 0 && skip == 0 && req.After == (byterange.Position{}) {
		reply := Reply{Outcome: Granted, Mode: rangeMode(req.Kind)}
		if delegated && t.level >= 2 {
			reply.Number = roomNumber(t.rangeRoom(t.session(s), req.Lockspace))
		}
		return reply
	}
	return Reply{Outcome: Refused, Reason: reason.TryFailed, Conflicts: found, More: more}
}

// roomNumber returns Reply.Number for the test of a delegated file. It is never 0, which says that the servers set no limit.
func roomNumber(room uint32) uint32 { return room + 1 }

// RangeClose gives up all that an owner holds and waits for in one file, as the
// kernel does when a process closes it, or in all files of the lockspace without
// a name: Unlocked, also if that is nothing, or Refused with Invalid or
// NoLockspace. In one file, RangeFlock says which of both kinds of locks; without
// a name both go. Requests that are withdrawn so end without an event.
func (t *Table) RangeClose(s Session, req RangeRequest) Reply {
	if invariants {
		defer t.mustHold()
	}
	all := len(req.Name) == 0 && req.Flags == 0
	if all {
		req.Name = []byte{0} // any, to pass the checks
	}
	req.Span = byterange.Span{}
	if _, why := t.checkRange(s, &req, RangeFlock); why != reason.None {
		return refuse(why)
	}

	t.giveUpRanges(s, func(at *byterange.Step) {
		if all {
			t.ranges.CloseOwner(at, req.owner(s), inLockspace(req.Lockspace))
		} else {
			t.ranges.CloseFile(at, req.owner(s), req.file())
		}
	})
	return Reply{Outcome: Unlocked}
}

func (req *RangeRequest) owner(s Session) byterange.Owner {
	return byterange.Owner{Session: uint64(s), Number: req.Owner}
}

func (req *RangeRequest) file() byterange.File {
	return byterange.File{Lockspace: req.Lockspace, Name: req.Name, Flock: req.Flags&RangeFlock != 0}
}

// checkRange refuses a request for what is wrong with it alone. For flock it fills in the
// whole file.
func (t *Table) checkRange(s Session, req *RangeRequest, allowed Flags) (*session, reason.Reason) {
	if req.Flags&RangeFlock != 0 {
		req.Start = 0
		req.End = byterange.Max
	}
	o := t.session(s)
	switch {
	case o == nil:
		return nil, reason.NoSession
	case req.Flags&^allowed != 0 || checkName(req.Name, MaxName) != reason.None:
		return nil, reason.Invalid
	case req.Start > req.End || req.End > byterange.Max || req.Kind > byterange.Write:
		return nil, reason.Invalid
	case !t.joined(req.Lockspace, s):
		return nil, reason.NoLockspace
	}
	return o, reason.None
}

// cancelRange withdraws a request for a range: Cancelled, Granted if it was granted before,
// or Refused with NotHeld.
func (t *Table) cancelRange(s Session, id ID) Reply {
	o := t.session(s)
	if o == nil {
		return refuse(reason.NotHeld)
	}
	if e := o.unacknowledged.Get(id); e != nil && e.why == reason.None {
		return Reply{Outcome: Granted, Mode: e.mode, Token: e.token}
	}

	n := 0
	t.changeRanges(func(at *byterange.Step) { n = t.ranges.Cancel(at, uint64(s), uint64(id)) })
	if n == 0 {
		return refuse(reason.NotHeld)
	}
	return Reply{Outcome: Cancelled}
}

// TakeOver is for a session whose process was replaced: the next one does not know which ranges the
// former one has requested. Requests that wait end, and the ends of others need not be acknowledged.
func (t *Table) TakeOver(s Session) {
	if invariants {
		defer t.mustHold()
	}
	o := t.session(s)
	if o == nil {
		return
	}
	t.unacknowledged -= o.unacknowledged.Count()
	o.count(-o.unacknowledged.Count())
	o.unacknowledged = slab.Ordered[ID, endedRequest]{}
	t.changeRanges(func(at *byterange.Step) { t.ranges.CancelAll(at, uint64(s), nil) })
}

// denyRange ends the wait of a request for a range; see Deny.
func (t *Table) denyRange(d *Denial) bool {
	handle := t.ranges.Find(uint64(d.Session), uint64(d.ID))
	if handle == 0 || d.Since != 0 && t.ranges.Request(handle).Since != d.Since {
		return false
	}
	t.endWait(t.ranges.Request(handle).Stamp, false)
	t.endRequest(d.Session, endedRequest{id: d.ID, why: d.Reason, changed: t.now.index})
	t.events = append(t.events, Event{Session: d.Session, Lock: d.ID, Kind: EventDenied, Reason: d.Reason, Detail: d.Detail})
	t.changeRanges(func(at *byterange.Step) { t.ranges.Cancel(at, uint64(d.Session), uint64(d.ID)) })
	return true
}

// endTurns is for a held lock that has a new owner: that must not wait for its turn for a byte
// range any more, or a circle of owners that wait for each other could go through that turn.
func (t *Table) endTurns(l *lockRecord) {
	if owner := t.waitOf(l).owner; owner != 0 && t.ranges.Counts().Waiting > 0 {
		t.changeRanges(func(at *byterange.Step) {
			t.ranges.EndTurns(at, byterange.Owner{Session: uint64(l.session), Number: owner})
		})
	}
}

// closeRanges gives up a session's ranges, and what it waits for, in the files that match.
func (t *Table) closeRanges(s Session, match func(byterange.File) bool) {
	t.giveUpRanges(s, func(at *byterange.Step) { t.ranges.Close(at, uint64(s), match) })
}

// retainRanges hands a session's ranges in the files that match to a retained entry.
func (t *Table) retainRanges(s Session, entry uint32, match func(byterange.File) bool) (n int) {
	t.changeRetainedRanges([]uint32{entry}, func() {
		t.changeRanges(func(at *byterange.Step) { n = t.ranges.Retain(at, uint64(s), entry, match) })
	})
	return n
}

// releaseRanges releases the ranges of retained entries in the files that match.
func (t *Table) releaseRanges(entries []uint32, match func(byterange.File) bool) (n int) {
	t.changeRanges(func(at *byterange.Step) { n = t.ranges.Release(at, entries, match) })
	return n
}

// changeRanges makes a change of the byte ranges, and tells the sessions whose requests were
// granted by it.
func (t *Table) changeRanges(change func(*byterange.Step)) {
	at := &t.rangeStep // of the table, or it would be allocated for each request
	*at = byterange.Step{Index: t.now.index, Stamp: t.now.stamp, Token: t.lastToken, Room: -1}
	if t.limits.Locks > 0 {
		at.Room = max(int(t.limits.Locks)-t.records(), 0)
	}
	if t.level >= byterange.BoundedLevel {
		at.SearchSteps = searchSteps
	}
	t.ranges.Frozen, t.ranges.Barred, t.ranges.Counter = t.retained.Frozen, t.retained.Barred, (*rangeCounter)(t)
	change(at)
	t.repay()

	t.lastToken = at.Token
	for _, g := range at.Grants {
		ended := endedRequest{id: ID(g.ID), mode: rangeMode(g.Kind), token: g.Token, changed: t.now.index}
		s := Session(g.Owner.Session)
		t.endRequest(s, ended)
		t.events = append(t.events, ended.event(s))
		t.endWait(g.Queued, true)
	}
}

// inLockspace matches the files of a lockspace.
func inLockspace(number uint32) func(byterange.File) bool {
	return func(f byterange.File) bool { return f.Lockspace == number }
}
