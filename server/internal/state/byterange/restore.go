package byterange

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/slab"
)

// Restore rebuilds a table from the files of a walk: Add for each of them in any order, then
// Finish. The zero value is ready. An error says what cannot be; nothing may be added after it.
type Restore struct {
	// Frozen and Barred are those of the table.
	Frozen bool
	Barred []uint32

	table Table
}

// Add adds a file.
func (r *Restore) Add(f *FileState) error {
	err := r.addRanges(f)
	if err == nil {
		err = r.addWaits(f)
	}
	if err != nil {
		return fmt.Errorf("file %q of lockspace %d: %w", f.Name, f.Lockspace, err)
	}
	return nil
}

func (r *Restore) addRanges(f *FileState) error {
	t := &r.table
	switch {
	case !f.valid():
		return fmt.Errorf("a name has 1 to %d bytes", slab.MaxName)
	case len(f.Ranges)+len(f.Waits) == 0:
		return errors.New("no range and no waiting request")
	case t.findFile(f.File) != 0:
		return errors.New("listed twice")
	}

	for i := range f.Ranges {
		s := &f.Ranges[i]
		if !s.Span.valid() || s.Owner.Session == 0 || s.Token == 0 {
			return fmt.Errorf("impossible range %+v", *s)
		}
		share := t.makeShare(s.Owner, f.File)
		if _, blocking := t.blocker(query{file: t.shares.Get(share).file, share: share, Span: s.Span}); blocking != 0 {
			return fmt.Errorf("range %+v conflicts with another one", *s)
		}
		change := t.planHold(share, *s)
		if len(change.removed) > 0 {
			return fmt.Errorf("range %+v overlaps or touches another one of its owner", *s)
		}
		t.apply(share, &change)
	}
	return nil
}

func (r *Restore) addWaits(f *FileState) error {
	t := &r.table
	for i := range f.Waits {
		s := &f.Waits[i]
		switch {
		case !s.Span.valid() || !s.Owner.live() || s.ID == 0 || s.Order == 0:
			return fmt.Errorf("impossible request %+v", *s)
		case t.findWait(s.Owner.Session, s.ID) != 0:
			return fmt.Errorf("request %+v has the ID of another one", *s)
		}

		share := t.makeShare(s.Owner, f.File)
		_, blocking := t.blocker(query{file: t.shares.Get(share).file, share: share, Span: s.Span, turn: s.Turn})
		if blocking == 0 && !r.Frozen && !slices.Contains(r.Barred, f.Lockspace) {
			return fmt.Errorf("request %+v waits for nothing", *s)
		}
		t.addWait(share, *s)
	}
	return nil
}

// Finish returns the table. The token is the newest that was given.
func (r *Restore) Finish(token uint64) (*Table, error) {
	t := &r.table
	t.Frozen, t.Barred = r.Frozen, r.Barred
	slots := make([]uint32, 0, t.waits.Used())
	for slot := uint32(1); slot < t.waits.End(); slot++ {
		slots = append(slots, slot)
	}
	slices.SortFunc(slots, func(a, b uint32) int { return cmp.Compare(t.waits.Get(a).Order, t.waits.Get(b).Order) })

	// The files came in any order; the lists are in order of arrival.
	for slot := uint32(1); slot < t.owners.End(); slot++ {
		o := t.owners.Mut(slot)
		o.waits = slab.List{}
		if o.newest > token {
			return nil, fmt.Errorf("owner %+v has token %d, the newest is %d", o.Owner, o.newest, token)
		}
	}
	t.timed = slab.List{}
	last := WaitState{}
	for _, slot := range slots {
		w := t.waits.Get(slot)
		switch {
		case w.Order == last.Order || w.Order > token || w.Since < last.Since:
			return nil, fmt.Errorf("request %+v cannot have come after %+v", w.WaitState, last)
		case w.Turn && t.ownerOf(w.share).held > 0:
			return nil, fmt.Errorf("request %+v waits for its turn, and its owner holds ranges", w.WaitState)
		}
		t.listWait(slot)
		last = w.WaitState
	}
	return t, nil
}
