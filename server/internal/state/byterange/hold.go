package byterange

import "lock_gulmd/server/internal/state/slab"

// change is what becomes of an owner's ranges in a file when it gets or gives up a span. It is
// valid until the next one is planned.
type change struct {
	removed []uint32      // by start
	added   [3]RangeState // without their owner
	count   int           // of those added
	freed   []region      // where the owner held more
}

// newChange returns a change without content. Its slices begin in the table, so that the usual
// small change allocates nothing.
func (t *Table) newChange() change {
	return change{removed: t.firstRemoved[:0], freed: t.firstFreed[:0]}
}

func (c *change) growth() int { return c.count - len(c.removed) }

func (c *change) add(r RangeState) {
	c.added[c.count] = r
	c.count++
}

// cut removes a range, and adds what it has outside of s.
func (c *change) cut(slot uint32, r *heldRange, s Span) {
	c.removed = append(c.removed, slot)
	if r.start < s.Start {
		c.add(RangeState{Span: Span{r.start, s.Start - 1, r.kind}, Token: r.token, Stamp: r.stamp})
	}
	if r.end > s.End {
		c.add(RangeState{Span: Span{s.End + 1, r.end, r.kind}, Token: r.token, Stamp: r.stamp})
	}
}

// free notes that a range of a share is given up or weakened, if any request waits in its file.
func (t *Table) free(c *change, r *heldRange) {
	if file := t.shares.Get(r.share).file; t.files.Get(file).waits != [classes]uint32{} {
		c.freed = append(c.freed, region{file, r.start, r.end})
	}
}

// planHold returns what changes when a share, which may be 0, gets a range. Ranges of the same
// kind that overlap or touch become one, with the newest token.
func (t *Table) planHold(share uint32, wanted RangeState) change {
	c := t.newChange()
	whole := wanted

	// One offset more on both sides finds the ranges that touch.
	t.eachHeld(share, max(wanted.Start, 1)-1, wanted.End+1, func(slot uint32, r *heldRange) bool {
		switch {
		case r.kind == wanted.Kind:
			whole.Start, whole.End = min(whole.Start, r.start), max(whole.End, r.end)
			if r.token > whole.Token {
				whole.Token, whole.Stamp = r.token, r.stamp
			}
			c.removed = append(c.removed, slot)
		case r.span().overlaps(wanted.Span):
			c.cut(slot, r, wanted.Span)
			if r.kind > wanted.Kind {
				t.free(&c, r)
			}
		}
		return true
	})
	c.add(whole)
	return c
}

// planDrop returns what changes when a share, which may be 0, gives up all between two
// offsets.
func (t *Table) planDrop(share uint32, start, end uint64) change {
	c := t.newChange()
	t.eachHeld(share, start, end, func(slot uint32, r *heldRange) bool {
		c.cut(slot, r, Span{Start: start, End: end})
		t.free(&c, r)
		return true
	})
	return c
}

// apply makes a change, and returns where waiting requests may have become possible.
func (t *Table) apply(share uint32, c *change) []region {
	s := t.shares.Mut(share)
	f, o := t.files.Mut(s.file), t.owners.Mut(s.owner)
	freed := c.freed
	if o.held == 0 && c.count > 0 {
		freed = append(freed, t.endTurns(o)...)
	}

	if len(c.removed) == int(s.held) {
		s.ranges = 0
	} else {
		s.ranges = t.shareTree().RemoveAll(s.ranges, c.removed)
	}
	f.ranges = t.fileTree().RemoveAll(f.ranges, c.removed)
	for _, slot := range c.removed {
		t.ranges.Release(slot)
	}

	for _, a := range c.added[:c.count] {
		slot, r := t.ranges.Alloc()
		r.start, r.end, r.kind, r.token, r.stamp, r.share = a.Start, a.End, a.Kind, a.Token, a.Stamp, share
		s.ranges = t.shareTree().Insert(s.ranges, slot)
		f.ranges = t.fileTree().Insert(f.ranges, slot)
		o.newest = max(o.newest, a.Token)
	}
	s.held += uint32(c.growth())
	t.countHeld(o, c.growth())
	return freed
}

// endTurns makes the requests of an owner no longer wait for their turn, and returns where they
// are.
func (t *Table) endTurns(o *lockOwner) (freed []region) {
	for slot := o.waits.Head; slot != 0 && o.turns > 0; slot = t.waits.Get(slot).ofOwner.Next {
		if w := t.waits.Get(slot); w.Turn {
			t.endTurn(slot)
			o.turns--
			freed = append(freed, region{t.shares.Get(w.share).file, w.Start, w.Start})
		}
	}
	return freed
}

// endTurn moves a request to the class of those that wait for no turn.
func (t *Table) endTurn(slot uint32) {
	w := t.waits.Mut(slot)
	roots := &t.files.Mut(t.shares.Get(w.share).file).waits
	roots[w.class()] = t.classTree().Remove(roots[w.class()], slot)
	w.Turn = false
	roots[w.class()] = t.classTree().Insert(roots[w.class()], slot)
}

// addWait adds a waiting request to a share.
func (t *Table) addWait(share uint32, request WaitState) {
	slot, w := t.waits.Alloc()
	w.WaitState, w.share = request, share
	w.Wait = Wait(slot)
	slab.Insert(&t.waitIndex, &t.waits, slot)

	s := t.shares.Mut(share)
	s.waiting++
	t.count(w.Owner, 1)
	root := &t.files.Mut(s.file).waits[w.class()]
	*root = t.classTree().Insert(*root, slot)
	if w.Turn {
		t.owners.Mut(s.owner).turns++
	}
	t.listWait(slot)
}

// listWait appends a waiting request to the lists that are in order of arrival.
func (t *Table) listWait(slot uint32) {
	w := t.waits.Get(slot)
	owner := t.shares.Get(w.share).owner
	slab.PushBack(&t.owners.Mut(owner).waits, &t.waits, (*waitingRequest).ownerLinks, slot)
	if w.Timeout != 0 {
		slab.PushBack(&t.timed, &t.waits, (*waitingRequest).timeLinks, slot)
	}
}

// dropWait removes a waiting request. Its share stays, even if it is empty.
func (t *Table) dropWait(slot uint32) {
	w := t.waits.Mut(slot)
	s := t.shares.Mut(w.share)
	s.waiting--
	t.count(w.Owner, -1)
	root := &t.files.Mut(s.file).waits[w.class()]
	*root = t.classTree().Remove(*root, slot)

	o := t.owners.Mut(s.owner)
	if w.Turn {
		o.turns--
	}
	slab.Unlink(&o.waits, &t.waits, (*waitingRequest).ownerLinks, slot)
	if w.Timeout != 0 {
		slab.Unlink(&t.timed, &t.waits, (*waitingRequest).timeLinks, slot)
	}
	slab.Remove(&t.waitIndex, &t.waits, slot)
	t.waits.Release(slot)
}
