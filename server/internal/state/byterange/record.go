package byterange

import (
	"iter"

	"lock_gulmd/server/internal/state/slab"
)

// heldRange is one held range. It stands in the tree of its file, where conflicts are looked
// up, and in that of its share, where its owner finds it.
type heldRange struct {
	start, end uint64
	token      uint64 // of the newest grant that had a part in it
	stamp      int64  // of that grant
	// reach is one more than the last offset in the subtree of the file's tree, by kind: of
	// all ranges, and of write ranges. It is 0 for none.
	reach   [kinds]uint64
	inFile  slab.TreeLinks
	inShare slab.TreeLinks
	// sole is, by kind as reach, the share that has all those ranges. It is 0 if there are none, or several shares.
	sole  [kinds]uint32
	share uint32
	kind  Kind
	// writes says whether the subtree of the share's tree has a write range.
	writes bool
}

func (r *heldRange) span() Span { return Span{r.start, r.end, r.kind} }

func (t *Table) stateOf(r *heldRange) RangeState {
	return RangeState{t.ownerOf(r.share).Owner, r.span(), r.token, r.stamp}
}

// waitingRequest is one waiting request. It stands in the tree of its class and in the list of
// its owner.
type waitingRequest struct {
	WaitState
	// Of the subtree of the class: the lowest order, and the lowest and the highest last offset.
	least, minEnd, maxEnd uint64

	inClass slab.TreeLinks
	ofOwner slab.Links
	byTime  slab.Links // of all requests with a timeout
	share   uint32
}

func (w *waitingRequest) ownerLinks() *slab.Links { return &w.ofOwner }
func (w *waitingRequest) timeLinks() *slab.Links  { return &w.byTime }

// classes is the number of classes of waiting requests. What blocks one request of a class
// blocks all others of the class that overlap it, except those of its own owner.
const classes = 4

func (w *waitingRequest) class() int {
	if w.Turn {
		return int(w.Kind) + 2
	}
	return int(w.Kind)
}

// lockedFile is a File with all that is held and waits there. It exists as long as it has shares.
type lockedFile struct {
	lockspace uint32
	flock     bool
	name      slab.Name
	sum       uint32          // hash of the File
	shares    uint32          // how many
	ranges    uint32          // tree
	waits     [classes]uint32 // trees
}

// share is what one owner holds and waits for in one file.
type share struct {
	owner, file uint32
	ranges      uint32 // tree
	held        uint32 // how many ranges
	waiting     uint32 // how many requests
	sum         uint32 // see shareHash
	ofOwner     slab.Links
}

func (s *share) ownerLinks() *slab.Links { return &s.ofOwner }

// lockOwner is an Owner with all that belongs to it.
type lockOwner struct {
	Owner
	newest uint64    // token of its newest grant
	held   uint32    // ranges
	turns  uint32    // requests that wait for their turn
	shares slab.List // in no order
	waits  slab.List // in order of arrival
	links  slab.Links
}

func (o *lockOwner) groupLinks() *slab.Links { return &o.links }

// group is what owners have in common: the session, or the retained entry. One number for both
// is found faster in a map; sessions count from 1 and never get near the highest bit.
type group uint64

// members are the owners of a group, in no order, and how many ranges they hold.
type members struct {
	slab.List
	held int
}

func ofSession(session uint64) group { return group(session) }

func ofEntry(entry uint32) group { return 1<<63 | group(entry) }

func (o Owner) group() group {
	if o.Entry != 0 {
		return ofEntry(o.Entry)
	}
	return ofSession(o.Session)
}

func hashOf(a, b uint64) uint32 { return uint32(slab.Mix64(a*0x9e3779b97f4a7c15 + b)) }

func (f File) hash() uint32 {
	h := uint64(f.Lockspace) << 1
	if f.Flock {
		h++
	}
	for _, b := range f.Name {
		h = (h ^ uint64(b)) * 1099511628211 // as FNV-1a
	}
	return hashOf(h, 0)
}

// hash leaves out Entry, so that owners and shares keep their places in the indexes when they are retained.
func (o Owner) hash() uint32 { return hashOf(o.Session, o.Number) }

// shareHash is the same on all servers: it decides the order of a release in steps.
func (t *Table) shareHash(owner, file uint32) uint32 {
	return hashOf(uint64(t.owners.Get(owner).hash()), uint64(t.files.Get(file).sum))
}

func (w *waitingRequest) Hash() uint32 { return hashOf(w.Owner.Session, w.ID) }
func (f *lockedFile) Hash() uint32     { return f.sum }
func (s *share) Hash() uint32          { return s.sum }
func (o *lockOwner) Hash() uint32      { return o.hash() }

func (t *Table) findWait(session, id uint64) uint32 {
	return slab.Find(&t.waitIndex, &t.waits, hashOf(session, id), func(w *waitingRequest) bool {
		return w.ID == id && w.Owner.Session == session
	})
}

func (t *Table) findFile(f File) uint32 {
	h := f.hash()
	return slab.Find(&t.fileIndex, &t.files, h, func(r *lockedFile) bool {
		return r.sum == h && r.lockspace == f.Lockspace && r.flock == f.Flock && string(t.names.Get(&r.name)) == string(f.Name)
	})
}

func (t *Table) findOwner(o Owner) uint32 {
	return slab.Find(&t.ownerIndex, &t.owners, o.hash(), func(r *lockOwner) bool { return r.Owner == o })
}

// findShare returns the share of an owner in a file, 0 if there is none. Both may be 0.
func (t *Table) findShare(owner, file uint32) uint32 {
	if owner == 0 || file == 0 {
		return 0
	}
	return slab.Find(&t.shareIndex, &t.shares, t.shareHash(owner, file), func(s *share) bool {
		return s.owner == owner && s.file == file
	})
}

// waitsOf yields the waiting requests of an owner in order of arrival.
func (t *Table) waitsOf(owner uint32) iter.Seq[uint32] {
	return slab.Slots(t.owners.Get(owner).waits, &t.waits, (*waitingRequest).ownerLinks)
}

func (t *Table) ownersOf(in group) iter.Seq[uint32] {
	return slab.Slots(t.groups[in].List, &t.owners, (*lockOwner).groupLinks)
}

func (t *Table) ownerOf(share uint32) *lockOwner { return t.owners.Get(t.shares.Get(share).owner) }

func (t *Table) fileOf(slot uint32) File {
	f := t.files.Get(slot)
	return File{Lockspace: f.lockspace, Name: t.names.Get(&f.name), Flock: f.flock}
}

// makeShare returns the share of an owner in a file, and creates what is missing. The caller
// adds a range or a waiting request to it.
func (t *Table) makeShare(o Owner, name File) uint32 {
	file, owner := t.findFile(name), t.findOwner(o)
	if found := t.findShare(owner, file); found != 0 {
		return found
	}
	if file == 0 {
		file = t.makeFile(name)
	}
	if owner == 0 {
		owner = t.makeOwner(o)
	}

	slot, s := t.shares.Alloc()
	s.owner, s.file, s.sum = owner, file, t.shareHash(owner, file)
	t.files.Mut(file).shares++
	slab.PushBack(&t.owners.Mut(owner).shares, &t.shares, (*share).ownerLinks, slot)
	slab.Insert(&t.shareIndex, &t.shares, slot)
	return slot
}

func (t *Table) makeFile(name File) uint32 {
	if t.lockspaces == nil {
		t.lockspaces, t.groups = map[uint32]int{}, map[group]members{}
	}
	t.lockspaces[name.Lockspace]++

	slot, f := t.files.Alloc()
	f.lockspace, f.flock, f.sum = name.Lockspace, name.Flock, name.hash()
	t.names.Set(&f.name, name.Name)
	slab.Insert(&t.fileIndex, &t.files, slot)
	return slot
}

func (t *Table) makeOwner(o Owner) uint32 {
	slot, r := t.owners.Alloc()
	r.Owner = o
	slab.Insert(&t.ownerIndex, &t.owners, slot)

	members := t.groups[o.group()]
	slab.PushBack(&members.List, &t.owners, (*lockOwner).groupLinks, slot)
	t.groups[o.group()] = members
	return slot
}

// countHeld adds to the number of ranges of an owner and its group. A negative number wraps around, and so does the sum.
func (t *Table) countHeld(o *lockOwner, n int) {
	o.held += uint32(n)
	t.count(o.Owner, n)
	members := t.groups[o.group()]
	members.held += n
	t.groups[o.group()] = members
}

// sweepShare removes a share that has become empty, and its file and owner if they have no
// other. It does nothing if that was done before.
func (t *Table) sweepShare(slot uint32) {
	s := *t.shares.Get(slot)
	if s.owner == 0 || s.ranges != 0 || s.waiting > 0 {
		return
	}
	slab.Remove(&t.shareIndex, &t.shares, slot)
	slab.Unlink(&t.owners.Mut(s.owner).shares, &t.shares, (*share).ownerLinks, slot)
	t.shares.Release(slot)

	t.sweepOwner(s.owner)
	if f := t.files.Mut(s.file); f.shares > 1 {
		f.shares--
	} else {
		t.removeFile(s.file)
	}
}

// sweepOwner removes an owner if it has no share.
func (t *Table) sweepOwner(slot uint32) {
	o := t.owners.Get(slot)
	if o.shares.Count > 0 {
		return
	}
	in := o.group()
	members := t.groups[in]
	slab.Remove(&t.ownerIndex, &t.owners, slot)
	slab.Unlink(&members.List, &t.owners, (*lockOwner).groupLinks, slot)
	t.owners.Release(slot)
	t.setGroup(in, members)
}

// setGroup stores the members of a group, or forgets it if there are none.
func (t *Table) setGroup(in group, m members) {
	if m.Count > 0 {
		t.groups[in] = m
		return
	}
	delete(t.groups, in)
	delete(t.due, in)
}

func (t *Table) removeFile(slot uint32) {
	f := t.files.Mut(slot)
	if t.lockspaces[f.lockspace]--; t.lockspaces[f.lockspace] == 0 {
		delete(t.lockspaces, f.lockspace)
	}
	t.names.Drop(&f.name)
	slab.Remove(&t.fileIndex, &t.files, slot)
	t.files.Release(slot)
}
