package lock

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/slab"
)

// Restore rebuilds a table from a snapshot: Begin, then Session, Space and Ended for all of
// them, then RangeFile and Resource for all files and resources in any order, then Finish.
// Each returns an error that says what cannot be, and why.
type Restore struct {
	table  *Table
	last   int // where the session of the last lock was found
	ranges byterange.Restore
}

// NewRestore begins with an empty table. The retained entries must be restored before.
func NewRestore(limits Limits, entries *retained.Table, counters Counters) *Restore {
	t := New(limits, entries)
	t.lastToken = counters.Token
	t.lastOrder = counters.Order
	t.lastSpace = counters.Lockspace
	t.valuesLost = counters.ValuesLost
	t.dropped = counters.Dropped
	return &Restore{table: t, ranges: byterange.Restore{Frozen: entries.Frozen, Barred: entries.Barred}}
}

// Table returns the table as far as it is restored, to set the level and open the sessions.
func (r *Restore) Table() *Table { return r.table }

// Space adds a lockspace, whose members must be open.
func (r *Restore) Space(s SpaceState) error {
	t := r.table
	at, taken := t.findSpace(s.Number)
	if taken || s.Number == 0 || s.Number > t.lastSpace {
		return fmt.Errorf("lockspace %q has number %d, which is taken or above the last one, %d", s.Name, s.Number, t.lastSpace)
	}
	s.Members = slices.Clone(s.Members)
	s.LostNames = slices.Clone(s.LostNames)
	t.spaces = slices.Insert(t.spaces, at, space{SpaceState: s})
	if err := t.checkSpaceState(&s); err != nil {
		return err
	}
	t.countMembers(&s)
	return nil
}

// Ended adds a request that ended and is not acknowledged.
func (r *Restore) Ended(e EndedState) error {
	t := r.table
	o := t.session(e.Session)
	granted := e.Reason == reason.None
	switch {
	case o == nil || e.ID == 0:
		return fmt.Errorf("ended request %d belongs to session %d, which does not exist", e.ID, e.Session)
	case granted && (e.Mode != PR && e.Mode != EX || e.Token == 0 || e.Token > t.lastToken):
		return fmt.Errorf("ended request %d of session %d was granted %v with token %d", e.ID, e.Session, e.Mode, e.Token)
	case !granted && (int(e.Reason) >= reason.Count || e.Mode != NL || e.Token != 0):
		return fmt.Errorf("ended request %d of session %d was denied with reason %d, mode %v and token %d", e.ID, e.Session, e.Reason, e.Mode, e.Token)
	}
	if !o.unacknowledged.Add(endedRequest{e.ID, e.Reason, e.Mode, e.Token, e.Changed}) {
		return fmt.Errorf("request %d of session %d ended twice", e.ID, e.Session)
	}
	o.count(1)
	t.unacknowledged++
	return nil
}

// RangeFile adds a file with its byte ranges.
func (r *Restore) RangeFile(f *byterange.FileState) error {
	for i := range f.Ranges {
		if err := r.checkRangeOwner(f, &f.Ranges[i].Owner); err != nil {
			return err
		}
	}
	for i := range f.Waits {
		w := &f.Waits[i]
		if err := r.checkRangeOwner(f, &w.Owner); err != nil {
			return err
		}
		if r.table.session(Session(w.Owner.Session)).unacknowledged.Has(ID(w.ID)) {
			return fmt.Errorf("file %q: request %d of session %d ended and waits", f.Name, w.ID, w.Owner.Session)
		}
	}
	if err := r.ranges.Add(f); err != nil {
		return err
	}
	f.Count((*rangeCounter)(r.table))
	return nil
}

// checkRangeOwner returns why an owner cannot have or want a range of a file.
func (r *Restore) checkRangeOwner(f *byterange.FileState, o *byterange.Owner) error {
	if o.Entry == 0 && r.table.joined(f.Lockspace, Session(o.Session)) {
		return nil
	}
	if e := r.table.retained.Get(o.Entry); e != nil && e.Lockspace == f.Lockspace && e.Session == o.Session {
		return nil
	}
	return fmt.Errorf("file %q: session %d, retained entry %d, has nothing in lockspace %d", f.Name, o.Session, o.Entry, f.Lockspace)
}

// Resource adds a resource with its locks.
func (r *Restore) Resource(state *ResourceState) error {
	t := r.table
	sp := t.space(state.Lockspace)
	if sp == nil || len(state.Name) == 0 || len(state.Name) > MaxName {
		return fmt.Errorf("resource %q is in lockspace %d, which does not exist, or has no possible name", state.Name, state.Lockspace)
	}

	resource := t.newResource(sp, state.Name)
	if err := t.restoreRole(resource, state); err != nil {
		return err
	}
	if len(state.Value) > 0 {
		v := t.ensureValue(resource)
		if len(state.Value) != int(v.length) {
			return fmt.Errorf("resource %q has a value block of %d bytes, its lockspace has %d", state.Name, len(state.Value), v.length)
		}
		copy(v.bytes[:], state.Value)
		v.version = state.ValueVersion
		v.invalid = state.ValueInvalid
	} else if state.ValueVersion != 0 || state.ValueInvalid && t.valuesLost == 0 && t.level < lostWriteLevel {
		return fmt.Errorf("resource %q has version %d of no value block", state.Name, state.ValueVersion)
	} else if state.ValueInvalid {
		t.resources.Mut(resource).value = lostValue
	}

	for i := range state.Locks {
		l := &state.Locks[i]
		if i > 0 && l.Queue < state.Locks[i-1].Queue {
			return fmt.Errorf("resource %q: lock %d of session %d is out of order", state.Name, l.ID, l.Session)
		}
		if err := r.lock(sp, resource, l); err != nil {
			return fmt.Errorf("resource %q: lock %d of session %d: %w", state.Name, l.ID, l.Session, err)
		}
	}
	if at := t.resources.Get(resource).contention; at != 0 {
		t.contentions.Mut(at).bypasses = state.Bypasses
	} else if state.Bypasses != 0 {
		return fmt.Errorf("resource %q: %d requests were bypassed, none is queued", state.Name, state.Bypasses)
	}

	// Now, while all of it is in the processor's cache.
	_, err := t.checkResource(resource)
	return err
}

// session returns the record of a session. One lock after the other belongs to the same one.
func (r *Restore) session(s Session) *session {
	sessions := r.table.sessions
	if r.last < len(sessions) && sessions[r.last].number == s {
		return &sessions[r.last]
	}
	i, ok := r.table.findSession(s)
	if !ok {
		return nil
	}
	r.last = i
	return &sessions[i]
}

func (r *Restore) lock(sp *space, resource uint32, state *LockState) error {
	t := r.table
	if err := t.checkLockState(state); err != nil {
		return err
	}
	if state.Entry == 0 {
		o := r.session(state.Session)
		if o == nil || !sp.Joined(state.Session) {
			return fmt.Errorf("the session is no member of the lockspace")
		}
		if o.unacknowledged.Has(state.ID) {
			return fmt.Errorf("it ended and exists")
		}
		t.countLock(o, sp.Number, 1)
	} else if e := t.retained.Get(state.Entry); e == nil || e.Lockspace != sp.Number || e.Session != uint64(state.Session) {
		return fmt.Errorf("it belongs to retained entry %d, which is another's or does not exist", state.Entry)
	}

	slot, l := t.locks.Alloc()
	*l = lockRecord{
		id: state.ID, session: state.Session, entry: state.Entry, token: state.Token, order: state.Order, resource: resource,
		flags: state.Flags, granted: state.Granted, requested: state.Requested, blocking: modeSet(state.Blocking),
		status: state.Status, denied: state.Denied, reusable: state.Entry != 0,
	}
	if state.WaitOptions != (WaitOptions{}) {
		t.setWait(slot, state.WaitOptions)
		t.waits.Mut(l.wait).since = state.Since
	}
	t.pushTail(slot, l, state.Queue)
	l.changed = state.Changed
	l.stamp = state.Stamp
	if state.Queue != QueueWaiting {
		t.resources.Mut(resource).countAny(state.Granted)
	}
	return t.restoreAdmission(slot, state)
}

// checkLockState returns why a lock cannot be like that in any table.
func (t *Table) checkLockState(l *LockState) error {
	queued := l.Queue != QueueGranted
	switch {
	case l.ID == 0 || l.Granted >= modes || l.Requested >= modes || l.Queue > QueueWaiting:
		return fmt.Errorf("it has no ID, or modes %d and %d in queue %d", l.Granted, l.Requested, l.Queue)
	case l.Order == 0 || l.Order > t.lastOrder || l.Token > t.lastToken:
		return fmt.Errorf("order %d and token %d are above the last ones, %d and %d", l.Order, l.Token, t.lastOrder, t.lastToken)
	case l.Blocking >= 1<<modes || l.Status&^(Demoted|AltMode) != 0 || int(l.Denied) >= reason.Count || l.Flags&^(lockFlags|convertFlags) != 0:
		return fmt.Errorf("unknown callbacks %#x, status %#x, reason %d or flags %#x", l.Blocking, l.Status, l.Denied, l.Flags)
	case !queued && (l.Requested != l.Granted || l.Token == 0):
		return fmt.Errorf("it is granted in %v, wants %v and has token %d", l.Granted, l.Requested, l.Token)
	case l.Queue == QueueConverting && l.Token == 0:
		return fmt.Errorf("it converts without a token")
	case l.Queue == QueueWaiting && (l.Granted != NL || l.Token != 0 || l.Blocking != 0 || l.Status != 0 || l.Denied != reason.None):
		return fmt.Errorf("it waits and holds %v with token %d", l.Granted, l.Token)
	case l.Entry != 0 && (queued || l.Blocking != 0 || l.WaitOptions != (WaitOptions{})):
		return fmt.Errorf("it is retained and has callbacks %#x or waits", l.Blocking)
	case (l.Since != 0) != (queued && l.WaitOptions != (WaitOptions{})) || l.Since > l.Changed && l.Changed != 0:
		return fmt.Errorf("it waits since index %d, changed at %d", l.Since, l.Changed)
	case (l.Timeout != 0) != (queued && l.Flags&Timeout != 0):
		return fmt.Errorf("it has a timeout of %d ms and flags %#x", l.Timeout, l.Flags)
	}
	return nil
}

// Finish returns the table.
func (r *Restore) Finish() (*Table, error) {
	t := r.table
	keys := slab.NewSorter(max(t.locks.Used(), t.resources.Used()))
	if !slab.Build(&t.resourceIndex, &t.resources, keys, func(a, b *resourceRecord) bool {
		return a.lockspace == b.lockspace && string(t.nameOf(a)) == string(t.nameOf(b))
	}) {
		return nil, fmt.Errorf("a resource exists twice")
	}
	if !slab.Build(&t.lockIndex, &t.locks, keys, func(a, b *lockRecord) bool {
		return a.session == b.session && a.id == b.id && a.entry == b.entry
	}) {
		return nil, fmt.Errorf("a lock exists twice")
	}
	if err := r.listLocks(keys); err != nil {
		return nil, err
	}
	if err := t.checkDropped(); err != nil {
		return nil, err
	}
	t.listWatched()
	if err := t.linkDelegations(); err != nil {
		return nil, err
	}

	ranges, err := r.ranges.Finish(t.lastToken)
	if err != nil {
		return nil, fmt.Errorf("byte ranges: %w", err)
	}
	t.ranges = ranges
	t.left = t.countLeftovers()
	t.countReleasing()
	return t, t.checkAround()
}

// listLocks lists the locks with their sessions and retained entries, in the order in which
// they came: the order of events depends on it, and resources came in any order.
func (r *Restore) listLocks(keys *slab.Sorter) error {
	t := r.table
	keys.Clear()
	for slot := uint32(1); slot < t.locks.End(); slot++ {
		keys.Add(t.locks.Get(slot).order, slot)
	}

	// All entries at once: inserting each with its first lock would move the others.
	for i := range t.retained.All() {
		t.kept = append(t.kept, keptLocks{entry: t.retained.All()[i].Number})
	}

	last := uint64(0)
	for _, k := range keys.Sort(0) {
		l := t.locks.Mut(k.Slot)
		if k.Key == last {
			return fmt.Errorf("two locks have order %d, one of them is %d of session %d", last, l.id, l.session)
		}
		last = k.Key
		if l.entry == 0 {
			t.appendLock(&r.session(l.session).locks, k.Slot, l)
			continue
		}
		t.appendLock(t.keptBy(l.entry), k.Slot, l)
	}
	t.kept = slices.DeleteFunc(t.kept, func(k keptLocks) bool { return k.locks.count == 0 })
	return nil
}
