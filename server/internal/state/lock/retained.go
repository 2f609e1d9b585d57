package lock

import (
	"cmp"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/slab"
)

// What becomes of locks when their session ends, or its part in a lockspace. They are
// released, or they stay held and belong to a retained entry, whose conditions say until
// when (package retained). A retained lock keeps its mode, token and ID. It blocks other
// requests like any lock, but those with Recovery if the entry may be passed.

// releaseStep is how many locks are released in one log entry: all other requests wait meanwhile, on each
// server. Where there are more, the rest belongs to retained entries that wait for nothing, and goes in the next steps.
const releaseStep = 4096

// fate is what becomes of a lock.
type fate uint8

const (
	kept     fate = iota // by its session
	released             // with its value block invalidated if it could write that
	retain               // handed to a retained entry; a waiting request ends
)

// endLocks decides the fate of each lock of a session; entryIn returns the entry for retained locks in a
// lockspace. Nothing is granted yet: it returns the resources on which that may be possible. If the session has many
// locks, those to be released are retained by entries that wait for nothing.
func (t *Table) endLocks(o *session, decide func(*lockRecord) fate, entryIn func(lockspace uint32) uint32) []uint32 {
	var touched []uint32
	inSteps := o.locks.count > releaseStep
	due := map[uint32]uint32{}
	var last retainer // one lock after the other goes to the same entry
	for slot := o.locks.head; slot != 0; {
		l := t.locks.Get(slot)
		next, resource := l.after, l.resource
		what := decide(l)
		if what == kept {
			slot = next
			continue
		}

		if l.queue != QueueWaiting && (what == retain || inSteps) {
			r := t.resources.Get(resource)
			if last.lockspace != r.lockspace || last.what != what {
				entry := uint32(0)
				if what == retain {
					entry = entryIn(r.lockspace)
				} else {
					entry = t.dueEntry(due, o, r.lockspace)
				}
				last = t.retainerFor(o, entry)
				last.what = what
			}
			if r.contention != 0 {
				touched = append(touched, resource)
			}
			t.retainLock(slot, &last)
		} else {
			if l.queue != QueueWaiting && l.granted >= PW {
				t.invalidateValue(resource)
			}
			t.removeLock(slot)
			touched = append(touched, resource)
		}
		slot = next
	}
	if len(due) > 0 {
		t.countReleasing()
	}
	return touched
}

// dueEntry returns the entry for what a session has to release in a lockspace, from the given ones or a new one.
func (t *Table) dueEntry(due map[uint32]uint32, o *session, lockspace uint32) uint32 {
	if due[lockspace] == 0 {
		due[lockspace] = t.retained.Add(retained.Entry{
			Lockspace: lockspace, Policy: t.space(lockspace).Policy, NodeID: o.id, Session: uint64(o.number), JID: retained.NoJournal,
		})
	}
	return due[lockspace]
}

// retainer is a retained entry that takes locks of a session.
type retainer struct {
	entry, lockspace uint32
	what             fate // of these locks
	// of is a copy of the entry.
	of retained.Entry
	// reusable: the session may go on and use the IDs again. Otherwise the locks keep their places in the index:
	// that must not take long.
	reusable bool
	// adoptable: a process of the node may come back for the locks.
	adoptable bool
}

func (t *Table) retainerFor(o *session, entry uint32) retainer {
	e := t.retained.Get(entry)
	return retainer{entry: entry, lockspace: e.Lockspace, of: *e, reusable: e.Until != 0 && !o.over, adoptable: e.Until&retained.Adoption != 0}
}

// retainLock hands a held lock from its session to a retained entry. The value block that
// it could write is invalidated now, and not when it is released: a recovery may write it
// again meanwhile.
func (t *Table) retainLock(slot uint32, by *retainer) {
	if t.locks.Get(slot).queue == QueueConverting {
		t.stopConverting(slot)
	}
	t.unlistLock(slot)
	t.dropWait(slot)
	if by.reusable {
		slab.Remove(&t.lockIndex, &t.locks, slot)
	}

	l := t.locks.Mut(slot)
	if l.granted >= PW && (!by.adoptable || t.level >= lostWriteLevel) {
		t.invalidateValue(l.resource)
	}
	l.entry = by.entry
	l.reusable = by.reusable
	l.blocking = 0
	l.status = 0
	l.denied = 0
	t.noteTraits(slot)

	i, ok := t.findKept(by.entry)
	if !ok {
		t.kept = slices.Insert(t.kept, i, keptLocks{entry: by.entry})
	}
	t.appendLock(&t.kept[i].locks, slot, l)
	t.left.add(&by.of, 1)
	if by.reusable {
		slab.Insert(&t.lockIndex, &t.locks, slot)
	}
}

func (t *Table) findKept(entry uint32) (int, bool) {
	return slices.BinarySearchFunc(t.kept, entry, func(k keptLocks, n uint32) int { return cmp.Compare(k.entry, n) })
}

// keptBy returns the locks of a retained entry, an empty list if it has none. It is valid
// until an entry gets its first lock or loses the last.
func (t *Table) keptBy(entry uint32) *lockList {
	if i, ok := t.findKept(entry); ok {
		return &t.kept[i].locks
	}
	return &lockList{}
}

// retainSession hands what a session has in matching places to retained entries, one for
// each lockspace, made from the given one. It returns the resources on which something may
// be granted now, and how many locks and ranges there are.
func (t *Table) retainSession(
	o *session, entryFor func(*SpaceState) retained.Entry, match func(lockspace uint32, name []byte) bool,
) (touched []uint32, n int) {
	entries := map[uint32]uint32{}
	entryIn := func(lockspace uint32) uint32 {
		if entries[lockspace] == 0 {
			e := entryFor(&t.space(lockspace).SpaceState)
			e.Lockspace = lockspace
			e.Policy = t.space(lockspace).Policy
			e.NodeID = o.id
			e.Session = uint64(o.number)
			entries[lockspace] = t.retained.Add(e)
		}
		return entries[lockspace]
	}

	touched = t.endLocks(o, func(l *lockRecord) fate {
		r := t.resources.Get(l.resource)
		if !match(r.lockspace, t.nameOf(r)) {
			return kept
		}
		if l.queue != QueueWaiting {
			n++
		}
		return retain
	}, entryIn)

	for sp := range t.Spaces(o.number) {
		inSpace := func(f byterange.File) bool { return f.Lockspace == sp.Number && match(f.Lockspace, f.Name) }
		if t.ranges.Files(sp.Number) > 0 && t.ranges.Has(uint64(o.number), inSpace) {
			n += t.retainRanges(o.number, entryIn(sp.Number), inSpace)
		}
	}
	return touched, n
}

// Fail is for an incarnation of a node that failed. What its sessions hold stays held until
// the entries' conditions are met; what they wait for is withdrawn. journalOf returns the
// journal that the incarnation has in a lockspace, retained.NoJournal for none. The
// sessions stay members of their lockspaces until Close, and the caller refuses their
// requests.
func (t *Table) Fail(id member.NodeID, journalOf func(lockspace uint32) int) {
	if invariants {
		defer t.mustHold()
	}
	for i := range t.retained.All() {
		if e := &t.retained.All()[i]; e.Node == id.Node && e.Until&retained.Adoption != 0 {
			t.invalidateValues(e.Number)
		}
	}
	t.retained.Fail(id.Node, journalOf)
	if t.level >= expiredLevel {
		t.cancelRangesOf(id)
	}

	entryFor := func(sp *SpaceState) retained.Entry {
		e := retained.Entry{JID: journalOf(sp.Number), Until: sp.Policy.OnFailure()}
		if e.JID != retained.NoJournal {
			e.Until |= retained.Journal
		}
		return e
	}
	var touched []uint32
	for _, s := range t.sessionsOf(id.Node) {
		if o := t.session(s); o.id == id {
			o.over = true
			more, _ := t.retainSession(o, entryFor, func(uint32, []byte) bool { return true })
			touched = append(touched, more...)
		}
	}
	t.grantTouched(touched)
	t.forgetEmptyEntries()
}

// invalidateValues invalidates the value blocks that an entry's locks could write.
func (t *Table) invalidateValues(entry uint32) {
	for slot := t.keptBy(entry).head; slot != 0; slot = t.locks.Get(slot).after {
		if l := t.locks.Get(slot); l.granted >= PW {
			t.invalidateValue(l.resource)
		}
	}
}

// Withdraw makes what a session holds in one lockspace, on names that match a mask, retained
// locks, as if its node had failed there only: until a journal is replayed, or with
// retained.NoJournal until a Drop. What it waits for there is withdrawn. It returns how many
// locks and ranges there are.
func (t *Table) Withdraw(s Session, lockspace uint32, mask []byte, jid int) int {
	if invariants {
		defer t.mustHold()
	}
	o := t.session(s)
	if o == nil {
		return 0
	}
	entry := retained.Entry{JID: jid, Until: retained.Journal, User: t.userOfEntries(o)}
	if jid == retained.NoJournal {
		entry.Until = retained.Drop
	}
	touched, n := t.retainSession(o, func(*SpaceState) retained.Entry { return entry }, func(in uint32, name []byte) bool {
		return in == lockspace && Matches(mask, name)
	})
	t.grantTouched(touched)
	t.forgetEmptyEntries() // requests for ranges that waited leave none behind
	return n
}

// Close ends a session that logged out, or whose process ended: its Persistent locks, or with a
// successor all of them, become orphans of the node. All others and its byte ranges are released.
func (t *Table) Close(s Session) {
	if invariants {
		defer t.mustHold()
	}
	o := t.session(s)
	if o == nil {
		return
	}

	o.over = true
	orphans := map[uint32]uint32{}
	touched := t.endLocks(o, func(l *lockRecord) fate {
		if (l.flags&Persistent != 0 || o.successor != "") && l.queue != QueueWaiting {
			return retain
		}
		return released
	}, func(lockspace uint32) uint32 {
		if orphans[lockspace] == 0 {
			orphans[lockspace] = t.addOrphans(o, lockspace)
		}
		return orphans[lockspace]
	})
	t.grantTouched(touched)
	t.closeRanges(s, nil)

	t.leaveNode(o)
	i, _ := t.findSession(s)
	t.unacknowledged -= o.unacknowledged.Count()
	o.count(-o.unacknowledged.Count())
	for i := len(t.spaces) - 1; i >= 0; i-- {
		t.removeMember(&t.spaces[i], s)
	}
	t.accounts.close(o.account, o.process)
	t.sessions = slices.Delete(t.sessions, i, i+1)
}

// HasPersistent reports whether a session has a lock with the flag Persistent, in any queue.
func (t *Table) HasPersistent(s Session) bool {
	o := t.session(s)
	if o == nil {
		return false
	}
	for slot := o.locks.head; slot != 0; slot = t.locks.Get(slot).after {
		if t.locks.Get(slot).flags&Persistent != 0 {
			return true
		}
	}
	return false
}

// countReleasing counts the locks and ranges that the next steps release.
func (t *Table) countReleasing() {
	t.releasing, t.releasingRanges = 0, 0
	for _, entry := range t.retained.Due() {
		t.releasing += t.keptBy(entry).count
		t.releasingRanges += t.ranges.HeldByEntry(entry)
	}
}

// releaseDue releases the locks on a resource that wait for nothing but the next steps, so that no new request is
// refused because of them. The resource may be forgotten then.
func (t *Table) releaseDue(resource uint32) {
	var due []uint32
	t.eachWith(resource, QueueGranted, isRetained, func(slot uint32, l *lockRecord) bool {
		if l.entry != 0 && t.retained.Get(l.entry).Until == 0 {
			due = append(due, slot)
		}
		return true
	})
	for _, slot := range due {
		t.removeLock(slot)
	}
	if len(due) > 0 {
		t.grantTouched([]uint32{resource})
		t.forgetEmptyEntries()
		t.countReleasing()
	}
}

// Releasing returns how many locks and ranges wait for nothing but the next steps of ReleaseRetained.
func (t *Table) Releasing() int { return t.releasing + t.releasingRanges }

// addOrphans returns a new entry for locks that a session leaves to its node.
func (t *Table) addOrphans(o *session, lockspace uint32) uint32 {
	return t.retained.Add(retained.Entry{
		Lockspace: lockspace, Policy: t.space(lockspace).Policy, NodeID: o.id, Session: uint64(o.number),
		JID: retained.NoJournal, Until: retained.Adoption, Successor: o.successor, User: t.userOfEntries(o),
	})
}

// leaveToNode gives a lock that a session has taken over back to the node: the process does not know that it
// has the lock.
func (t *Table) leaveToNode(slot uint32) {
	l := t.locks.Get(slot)
	o := t.session(l.session)
	by := t.retainerFor(o, t.addOrphans(o, t.resources.Get(l.resource).lockspace))
	t.retainLock(slot, &by)
}

// ReleaseRetained is for after conditions of retained entries were cleared. It releases the
// locks and ranges of the entries that wait for nothing any more, and then grants what that allows. If there
// are many locks it has to be called again; see Releasing. Recovery requests may pass the locks of others now. After
// a thaw it grants what is possible on all resources.
func (t *Table) ReleaseRetained() {
	if invariants {
		defer t.mustHold()
	}
	t.releaseEntries(t.retained.Due(), nil, true)
	t.countReleasing()
	if passable := t.retained.TakePassable(); t.recovering > 0 {
		t.grantTouched(t.passedResources(passable))
	}
	if token := t.retained.TakeThawed(); token != 0 {
		t.lastToken = max(t.lastToken, token)
		t.grantTouched(t.contendedResources())
		t.changeRanges(t.ranges.GrantAll)
	}
}

// contendedResources returns the resources with queued requests in an order that is the same on
// all servers.
func (t *Table) contendedResources() []uint32 {
	var all []uint32
	for at := uint32(1); at < t.contentions.End(); at++ {
		if first := t.contentions.Get(at).first(); first != 0 {
			all = append(all, t.locks.Get(first).resource)
		}
	}
	slices.SortFunc(all, func(a, b uint32) int {
		x, y := t.resources.Get(a), t.resources.Get(b)
		return cmp.Or(cmp.Compare(x.lockspace, y.lockspace), cmp.Compare(string(t.nameOf(x)), string(t.nameOf(y))))
	})
	return all
}

// Purge releases the orphans that a session left to its node, or all orphans of the node with
// session 0, and returns how many there were.
func (t *Table) Purge(node string, from Session) int {
	if invariants {
		defer t.mustHold()
	}
	return t.giveUpEntries(func(e *retained.Entry) bool {
		return e.Until == retained.Adoption && e.Node == node && (from == 0 || e.Session == uint64(from))
	}, nil)
}

// Drop releases what a node gave up by withdrawing, or all nodes with "", in a lockspace on
// names that match a mask, as far as it waits for nothing else. It returns how many locks
// and ranges there were.
func (t *Table) Drop(lockspace uint32, node string, mask []byte) int {
	if invariants {
		defer t.mustHold()
	}
	return t.giveUpEntries(func(e *retained.Entry) bool {
		return e.Until == retained.Drop && e.Lockspace == lockspace && (node == "" || e.Node == node)
	}, mask)
}

// releaseEntries releases what entries hold on names that match a mask, or one step of all that they hold, and then
// grants what that allows. It returns how many locks and ranges there were.
func (t *Table) releaseEntries(entries []uint32, mask []byte, oneStep bool) int {
	var touched []uint32
	for _, entry := range entries {
		e := t.retained.Get(entry)
		if e.Until&retained.Adoption != 0 {
			t.invalidateValues(e.Number)
		}
		for slot := t.keptBy(e.Number).head; slot != 0 && (!oneStep || len(touched) < releaseStep); {
			l := t.locks.Get(slot)
			next := l.after
			if Matches(mask, t.nameOf(t.resources.Get(l.resource))) {
				touched = append(touched, l.resource)
				t.removeLock(slot)
			}
			slot = next
		}
	}

	n := len(touched)
	t.changeRetainedRanges(entries, func() {
		if oneStep && t.level >= stepsLevel {
			t.changeRanges(func(at *byterange.Step) { n += t.ranges.ReleaseSome(at, entries, byterange.ReleaseStep) })
		} else {
			n += t.releaseRanges(entries, func(f byterange.File) bool { return Matches(mask, f.Name) })
		}
	})
	t.drained = append(t.drained, entries...)
	t.grantTouched(touched)
	t.forgetEmptyEntries()
	return n
}

// HeldByEntry returns how many locks and ranges a retained entry has.
func (t *Table) HeldByEntry(entry uint32) int {
	return t.keptBy(entry).count + t.ranges.HeldByEntry(entry)
}

// anyByte in a mask matches every byte of a name.
const anyByte = 0xff

// Matches reports whether a mask matches a name: byte by byte, 0xff matching any
// byte; a name may be longer than the mask, so that an empty one matches all.
func Matches(mask, name []byte) bool {
	if len(mask) > len(name) {
		return false
	}
	for i, b := range mask {
		if b != anyByte && b != name[i] {
			return false
		}
	}
	return true
}
