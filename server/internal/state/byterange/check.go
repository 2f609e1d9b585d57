package byterange

import (
	"errors"
	"fmt"

	"lock_gulmd/server/internal/state/slab"
)

// Check returns what is inconsistent in the table, nil if nothing is. The token is the newest that
// was given. Check builds the table a second time: it is for tests, and for a server that suspects
// itself. It works on a clone.
func (t *Table) Check(token uint64) error {
	if err := t.checkStructure(); err != nil {
		return err
	}
	r := Restore{Frozen: t.Frozen, Barred: t.Barred}
	for f := range t.Walk() {
		if err := r.Add(f); err != nil {
			return err
		}
	}
	again, err := r.Finish(token)
	if err != nil {
		return err
	}
	if got, want := t.tally(), again.tally(); got != want {
		return fmt.Errorf("counts are %+v, of the same table built again %+v", got, want)
	}
	for slot := uint32(1); slot < again.owners.End() && t.groups != nil; slot++ {
		o := again.owners.Get(slot)
		if got, want := t.groups[o.group()], again.groups[o.group()]; got.held != want.held || got.Count != want.Count {
			return fmt.Errorf("the group of %+v counts %d ranges of %d owners, and has %d of %d", o.Owner, got.held, got.Count, want.held, want.Count)
		}
	}
	return nil
}

// tally is all that a table counts.
type tally struct {
	Counts
	shares int
	sum    uint64 // over the counts of each file and owner
}

func (t *Table) tally() tally {
	all := tally{Counts: t.Counts(), shares: t.shares.Used()}
	for slot := uint32(1); slot < t.files.End(); slot++ {
		if f := t.files.Get(slot); f.shares > 0 {
			all.sum += slab.Mix64(uint64(f.sum)<<32 + uint64(f.shares))
		}
	}
	for slot := uint32(1); slot < t.owners.End(); slot++ {
		if o := t.owners.Get(slot); o.Session != 0 {
			counts := uint64(o.held)<<40 + uint64(o.turns)<<20 + uint64(o.shares.Count)
			all.sum += slab.Mix64(uint64(o.hash())<<32 + counts)
		}
	}
	return all
}

// checkStructure checks the trees, the lists and the indexes.
func (t *Table) checkStructure() error {
	_, err := slab.Members(&t.timed, &t.waits, (*waitingRequest).timeLinks)
	faults := []error{err}
	for slot := uint32(1); slot < t.files.End(); slot++ {
		faults = append(faults, t.checkTrees(slot))
	}
	for slot := uint32(1); slot < t.shares.End(); slot++ {
		s := t.shares.Get(slot)
		ranges, err := slab.CheckTree(t.shareTree(), s.ranges)
		if len(ranges) != int(s.held) {
			err = fmt.Errorf("a share has %d ranges and counts %d", len(ranges), s.held)
		}
		for _, n := range ranges {
			if t.ranges.Get(n).share != slot {
				err = fmt.Errorf("range %+v stands under another owner", t.stateOf(t.ranges.Get(n)))
			}
		}
		faults = append(faults, err)
	}
	for slot := uint32(1); slot < t.owners.End(); slot++ {
		o := t.owners.Get(slot)
		_, shares := slab.Members(&o.shares, &t.shares, (*share).ownerLinks)
		waits, err := slab.Members(&o.waits, &t.waits, (*waitingRequest).ownerLinks)
		for i, n := range waits {
			if w := t.waits.Get(n); w.Owner != o.Owner || i > 0 && w.Order < t.waits.Get(waits[i-1]).Order {
				err = fmt.Errorf("request %+v stands in a wrong place", w.WaitState)
			}
		}
		faults = append(faults, shares, err)
	}

	if t.groups != nil { // neither a clone nor empty
		faults = append(faults, slab.CheckIndex(&t.waitIndex, &t.waits), slab.CheckIndex(&t.fileIndex, &t.files),
			slab.CheckIndex(&t.shareIndex, &t.shares), slab.CheckIndex(&t.ownerIndex, &t.owners))
	}
	return errors.Join(faults...)
}

// checkTrees checks the trees of a file, and that each request is blocked.
func (t *Table) checkTrees(file uint32) error {
	f := t.files.Get(file)
	_, err := slab.CheckTree(t.fileTree(), f.ranges)
	for class, root := range f.waits {
		slots, fault := slab.CheckTree(t.classTree(), root)
		for _, slot := range slots {
			w := t.waits.Get(slot)
			_, blocking := t.blocker(t.queryOf(slot))
			if blocking == 0 && !t.Frozen && !t.isBarred(file) || w.class() != class {
				fault = fmt.Errorf("request %+v waits for nothing, or in the wrong class", w.WaitState)
			}
		}
		err = errors.Join(err, fault)
	}
	return err
}
