package lock

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/slab"
)

// newTable returns an empty table with retained entries of its own.
func newTable() *Table { return New(Limits{}, &retained.Table{}) }

// opened returns a table with sessions 1 to n in lockspace 1, each on a node of its own.
func opened(tb testing.TB, n int) *Table {
	tb.Helper()
	t := newTable()
	t.Begin(1, 1000)
	for s := range Session(n) {
		t.Open(s+1, member.NodeID{Node: fmt.Sprint(s + 1), Incarnation: 1})
		if r := t.Join(s+1, JoinRequest{Name: []byte("gfs")}); r.Outcome != Joined || r.Number != 1 {
			tb.Fatalf("join of session %d: %+v", s+1, r)
		}
	}
	return t
}

// lockIn asks for lock 1 of a session, on the resource "r".
func lockIn(t *Table, s Session, mode Mode) Reply {
	return t.Lock(s, LockRequest{ID: 1, Lockspace: 1, Name: []byte("r"), Mode: mode})
}

// convert asks for a conversion of lock 1 of a session.
func convert(t *Table, s Session, mode Mode, flags Flags) Reply {
	return t.Convert(s, ConvertRequest{ID: 1, Mode: mode, Flags: flags})
}

// unlock gives up lock 1 of a session.
func unlock(t *Table, s Session) Reply { return t.Unlock(s, UnlockRequest{ID: 1}) }

func sameReply(a, b Reply) bool { return reflect.DeepEqual(a, b) }

func sameEvents(a, b []Event) bool {
	return slices.EqualFunc(a, b, func(x, y Event) bool { return reflect.DeepEqual(x, y) })
}

// snapshot is everything that a snapshot has, for tests to change.
type snapshot struct {
	level     uint32
	counters  Counters
	spaces    []SpaceState
	sessions  map[Session]member.NodeID
	ended     []EndedState
	resources []ResourceState // by lockspace and name
	files     []byterange.FileState
	retained  retained.Table
}

func snapshotOf(t *Table) snapshot {
	s := snapshot{
		counters: t.Counters(), ended: t.Ended(), resources: resourcesOf(t), retained: t.retained.Clone(),
		sessions: map[Session]member.NodeID{}, level: t.level,
	}
	for sp := range t.Spaces(0) {
		copied := *sp
		copied.Members = append([]Session(nil), sp.Members...)
		copied.LostNames = slices.Clone(sp.LostNames)
		s.spaces = append(s.spaces, copied)
	}
	for i := range t.sessions {
		s.sessions[t.sessions[i].number] = t.sessions[i].id
	}
	s.files = filesOf(t.ranges)
	return s
}

// filesOf copies all files with byte ranges.
func filesOf(t *byterange.Table) []byterange.FileState {
	var all []byterange.FileState
	for f := range t.Walk() {
		copied := *f
		copied.Name = slices.Clone(f.Name)
		// Walk reuses its lists, so whether an empty one is nil depends on the order of the files.
		copied.Ranges = append([]byterange.RangeState(nil), f.Ranges...)
		copied.Waits = append([]byterange.WaitState(nil), f.Waits...)
		for i := range copied.Waits {
			copied.Waits[i].Wait = 0 // names a record
		}
		all = append(all, copied)
	}
	slices.SortFunc(all, func(a, b byterange.FileState) int {
		return cmp.Or(cmp.Compare(a.Lockspace, b.Lockspace), bytes.Compare(a.Name, b.Name), cmp.Compare(fmt.Sprint(a.Flock), fmt.Sprint(b.Flock)))
	})
	return all
}

// restore makes a new table; the error is the first one.
func (s *snapshot) restore(limits Limits) (*Table, error) {
	entries := s.retained.Clone()
	r := NewRestore(limits, &entries, s.counters)
	r.Table().SetLevel(s.level)
	for number, id := range s.sessions {
		r.Table().Open(number, id)
	}
	err := eachUntil(s.spaces, func(sp *SpaceState) error { return r.Space(*sp) })
	err = cmp.Or(err, eachUntil(s.ended, func(e *EndedState) error { return r.Ended(*e) }))
	err = cmp.Or(err, eachUntil(s.files, r.RangeFile), eachUntil(s.resources, r.Resource))
	if err != nil {
		return nil, err
	}
	return r.Finish()
}

func eachUntil[T any](all []T, do func(*T) error) error {
	for i := range all {
		if err := do(&all[i]); err != nil {
			return err
		}
	}
	return nil
}

// resourcesOf copies all resources, by lockspace and name.
func resourcesOf(t *Table) []ResourceState {
	var all []ResourceState
	t.Walk(func(r *ResourceState) bool {
		state := *r
		state.Name = slices.Clone(r.Name)
		state.Value = append([]byte(nil), r.Value...)
		state.Locks = append([]LockState(nil), r.Locks...)
		all = append(all, state)
		return true
	})
	sortResources(all)
	return all
}

func sortResources(all []ResourceState) {
	slices.SortFunc(all, func(a, b ResourceState) int {
		return cmp.Or(cmp.Compare(a.Lockspace, b.Lockspace), bytes.Compare(a.Name, b.Name))
	})
}

// restored makes a new table from a snapshot, whose resources come in another order, and
// compares both, including what they derive from the state.
func restored(t *Table) (*Table, error) {
	s := snapshotOf(t)
	shuffle := rand.New(rand.NewPCG(1, uint64(t.now.index)))
	shuffle.Shuffle(len(s.resources), func(i, j int) { s.resources[i], s.resources[j] = s.resources[j], s.resources[i] })
	again, err := s.restore(t.limits)
	if err != nil {
		return nil, fmt.Errorf("a snapshot is refused: %w", err)
	}
	again.now = t.now
	if again.Digest() != t.Digest() {
		return nil, fmt.Errorf("the digest changes over a snapshot")
	}
	return again, sameDerived(t, again)
}

// sameDerived compares what two tables of equal state remember beside it: counts of modes and
// queues, and how many records there are.
func sameDerived(t, again *Table) error {
	used := func(t *Table) [8]int {
		return [8]int{
			t.locks.Used(), t.resources.Used(), t.contentions.Used(), t.values.Used(), t.waits.Used(), t.watched.Count, t.unacknowledged, t.recovering,
		}
	}
	if used(t) != used(again) || t.Counts() != again.Counts() {
		return fmt.Errorf("records are counted as %v %+v, after a restore as %v %+v", used(t), t.Counts(), used(again), again.Counts())
	}
	for slot := uint32(1); slot < t.resources.End(); slot++ {
		r := t.resources.Get(slot)
		if r.lockspace == 0 {
			continue
		}
		other := again.resources.Get(again.findResource(r.lockspace, t.nameOf(r)))
		if r.shared != other.shared || r.strong != other.strong {
			return fmt.Errorf("resource %q counts its holders wrongly", t.nameOf(r))
		}
		if r.contention != 0 && countsOf(t.contentions.Get(r.contention)) != countsOf(again.contentions.Get(other.contention)) {
			return fmt.Errorf("resource %q counts its queues wrongly", t.nameOf(r))
		}
	}
	return nil
}

// countsOf returns a contention record without its links and notified, which is a shortcut.
func countsOf(c *contentionRecord) contentionRecord {
	return contentionRecord{
		wanted: c.wanted, convertTo: c.convertTo, convertFrom: c.convertFrom, recovery: c.recovery, unordered: c.unordered, bypasses: c.bypasses,
	}
}

// deepCheck is Check with the indexes, a snapshot, and the shortcut of callbacks.
func deepCheck(t *Table) error {
	if err := t.Check(); err != nil {
		return err
	}
	if err := cmp.Or(slab.CheckIndex(&t.lockIndex, &t.locks), slab.CheckIndex(&t.resourceIndex, &t.resources)); err != nil {
		return err
	}
	for slot := uint32(1); slot < t.resources.End(); slot++ {
		r := t.resources.Get(slot)
		if r.contention == 0 {
			continue
		}
		if err := t.checkGranted(slot); err != nil { // Check leaves out covered resources
			return err
		}
		notified := t.contentions.Get(r.contention).notified
		for at := r.head; at != 0; at = t.locks.Get(at).next {
			l := t.locks.Get(at)
			silent := l.flags&NoCallbacks != 0 || l.entry != 0
			for m := range Mode(modes) {
				if notified.has(m) && conflicts[m].has(l.granted) && !silent && !covers(l.blocking, m) {
					return fmt.Errorf("resource %q: all holders count as asked for %v, lock %d of session %d was not", t.nameOf(r), m, l.id, l.session)
				}
			}
		}
	}
	_, err := restored(t)
	return err
}

// resource returns the state of one resource, and false if it does not exist.
// Not for clones, which have no index.
func (t *Table) resource(lockspace uint32, name []byte) (ResourceState, bool) {
	var state ResourceState
	slot := t.findResource(lockspace, name)
	if slot == 0 {
		return state, false
	}
	t.resourceState(slot, &state)
	return state, true
}
