package byterange

import (
	"cmp"
	"iter"
	"slices"

	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/slab"
)

// RangeState is one held range.
type RangeState struct {
	Owner Owner
	Span
	// Token is that of the newest grant that had a part in it, Stamp the time of that grant in
	// unix milliseconds.
	Token uint64
	Stamp int64
}

// Fields lists what is written.
func (r *RangeState) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Owner.Session)
	record.Uint(c, 2, &r.Owner.Number)
	record.Uint(c, 3, &r.Owner.Entry)
	record.Uint(c, 4, &r.Start)
	record.Uint(c, 5, &r.End)
	record.Uint(c, 6, &r.Kind)
	record.Uint(c, 7, &r.Token)
	record.Int(c, 8, &r.Stamp)
}

// WaitState is one waiting request.
type WaitState struct {
	Owner Owner // Entry is 0
	ID    uint64
	Span
	// Order is the number that it got on arrival, Since the log index, Stamp the time in unix
	// milliseconds.
	Order uint64
	Since uint64
	Stamp int64
	// Timeout is in milliseconds, 0 for none.
	Timeout uint32
	// Turn is true for a fair request as long as it waits for its turn.
	Turn     bool
	NoVictim bool
	// Unsearched: it was queued before the search for a deadlock had ended; see Table.Deadlocks.
	Unsearched bool

	// Wait is the request in its table. It is not written.
	Wait Wait
}

// Fields lists what is written.
func (w *WaitState) Fields(c *record.Coder) {
	record.Uint(c, 1, &w.Owner.Session)
	record.Uint(c, 2, &w.Owner.Number)
	record.Uint(c, 3, &w.ID)
	record.Uint(c, 4, &w.Start)
	record.Uint(c, 5, &w.End)
	record.Uint(c, 6, &w.Kind)
	record.Uint(c, 7, &w.Order)
	record.Uint(c, 8, &w.Since)
	record.Int(c, 9, &w.Stamp)
	record.Uint(c, 10, &w.Timeout)
	record.Bool(c, 11, &w.Turn)
	record.Bool(c, 12, &w.NoVictim)
	c.Since(BoundedLevel)
	record.Bool(c, 13, &w.Unsearched)
}

// FileState is one file: its ranges by start, and its waiting requests in order of arrival.
type FileState struct {
	File
	Ranges []RangeState
	Waits  []WaitState
}

// Fields lists what is written.
func (f *FileState) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Lockspace)
	record.Bytes(c, 2, &f.Name)
	record.Bool(c, 3, &f.Flock)
	record.List(c, 4, &f.Ranges)
	record.List(c, 5, &f.Waits)
}

// Walk yields every file, in an order that differs between servers. Each state is the same on
// all of them; it is valid only until the next one. Walk works on a clone.
func (t *Table) Walk() iter.Seq[*FileState] { return t.walk(false) }

// WalkContended is Walk for the files with waiting requests.
func (t *Table) WalkContended() iter.Seq[*FileState] { return t.walk(true) }

func (t *Table) walk(contended bool) iter.Seq[*FileState] {
	return func(yield func(*FileState) bool) {
		var state FileState
		for slot := uint32(1); slot < t.files.End(); slot++ {
			if f := t.files.Get(slot); f.shares == 0 || contended && f.waits == ([classes]uint32{}) {
				continue
			}
			t.fileState(slot, &state)
			if !yield(&state) {
				return
			}
		}
	}
}

// Handle is a file. It is valid until the table changes, and in a clone made before.
type Handle uint32

// Lookup returns the handle of a file, 0 if it has no range and no waiting request. It is not for clones.
func (t *Table) Lookup(f File) Handle { return Handle(t.findFile(f)) }

// State is Walk for one file.
func (t *Table) State(h Handle) *FileState {
	var state FileState
	t.fileState(uint32(h), &state)
	return &state
}

func (t *Table) fileState(slot uint32, state *FileState) {
	f := t.files.Get(slot)
	state.File, state.Ranges, state.Waits = t.fileOf(slot), state.Ranges[:0], state.Waits[:0]
	t.fileTree().Each(f.ranges, func(slot uint32) bool {
		state.Ranges = append(state.Ranges, t.stateOf(t.ranges.Get(slot)))
		return true
	})
	for _, root := range f.waits {
		t.classTree().Each(root, func(slot uint32) bool {
			state.Waits = append(state.Waits, t.waits.Get(slot).WaitState)
			return true
		})
	}
	slices.SortFunc(state.Waits, func(a, b WaitState) int { return cmp.Compare(a.Order, b.Order) })
}

// Digest returns a number that is equal for tables with equal files, and differs for others
// except by chance. It walks the whole table, and works on a clone.
func (t *Table) Digest() uint64 {
	var sum uint64
	var buffer []byte
	for state := range t.Walk() {
		buffer = record.Append(buffer[:0], state)
		h := uint64(14695981039346656037) // FNV-1a
		for _, b := range buffer {
			h = (h ^ uint64(b)) * 1099511628211
		}
		sum += slab.Mix64(h) // the walk has no order
	}
	return sum
}
