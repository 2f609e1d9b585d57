package lock

import (
	"cmp"
	"maps"
	"slices"

	"lock_gulmd/proto/ranges"
)

// From level 3 on, inodes change between covered and excluded while their range stays delegated. That happens only in a grant to the
// range's only holder, which learns it from the reply. All resources of an inode have the same role.

// sharingLevel is the level from which readers share a delegation, and inodes return to one.
const sharingLevel = 3

// Flags for the conversion of a delegation.
const (
	settles   Flags = ranges.FlagsSettle
	takesBack Flags = ranges.FlagsTakeBack
)

const (
	// minReadOnly is how many excluded inodes must have only readers before they are covered. A write to one costs a recall.
	minReadOnly = 8
	// maxOffer bounds the list in a reply to takesBack, in bytes. The other inodes stay excluded.
	maxOffer = 64 << 10
)

// isShared reports whether the table may grant a mode beside all unreported locks of a delegation's resource, which may be 0.
func (t *Table) isShared(delegation uint32, mode Mode) bool {
	return t.level >= sharingLevel && delegation != 0 && !claimsMore(mode, PR) && t.resources.Get(delegation).heldSet(NL) == 1<<PR
}

// recallMode returns PR if it is enough for a covered resource that the delegation becomes shared, and otherwise EX. A try or a weaker
// mode must not make a holder call its kernel back.
func (t *Table) recallMode(r *resourceRecord) Mode {
	if t.level >= sharingLevel && r.contention != 0 {
		if c := t.contentions.Get(r.contention); c.tries == 0 && countedModes(&c.wanted) == 1<<PR {
			return PR
		}
	}
	return EX
}

// writtenValue returns the value block, nil if it has only zeros, and whether it is invalid. The bytes belong to the table.
func (t *Table) writtenValue(r *resourceRecord) (value []byte, invalid bool) {
	if !r.hasValue() {
		return nil, t.firstWriteLost(r)
	}
	v := t.values.Get(r.value)
	if ranges.IsBlank(v.bytes[:v.length]) {
		return nil, v.invalid
	}
	return v.bytes[:v.length], v.invalid
}

// isReadOnly reports whether the holder of a shared delegation can grant locks on a resource without knowing of it.
func (t *Table) isReadOnly(r *resourceRecord) bool {
	if t.level < sharingLevel || r.contention != 0 || r.heldSet(NL)&conflicts[PR] != 0 {
		return false
	}
	value, invalid := t.writtenValue(r)
	return value == nil && !invalid || ranges.HasCopy(t.nameOf(r))
}

// inodesWith returns the inodes of a range that have such a resource.
func (t *Table) inodesWith(in inodeRange, is func(*resourceRecord) bool) (set ranges.InodeSet) {
	for _, x := range t.inodes[in] {
		if is(t.resources.Get(x.slot)) {
			set.Add(ranges.Inode(x.offset))
		}
	}
	return set
}

// setRole gives all resources of some inodes a role.
func (t *Table) setRole(in inodeRange, inodes ranges.InodeSet, role Role) {
	for _, x := range t.inodes[in] {
		if inodes.Has(ranges.Inode(x.offset)) {
			t.resources.Mut(x.slot).role = role
		}
	}
}

// readOnlyInodes returns the excluded inodes that a shared delegation can cover, and whether they are enough for that. A lock that has
// given way to a writer is in NL, and will do so again.
func (t *Table) readOnlyInodes(in inodeRange) (set ranges.InodeSet, enough bool) {
	written, count := t.inodesWith(in, func(r *resourceRecord) bool {
		return r.role == RoleCovered || !t.isReadOnly(r) || r.head == 0 || t.locks.Get(r.head).granted == NL
	}), 0
	for _, x := range t.inodes[in] {
		if inode := ranges.Inode(x.offset); !written.Has(inode) && !set.Has(inode) {
			set.Add(inode)
			count++
		}
	}
	return set, count >= minReadOnly
}

// coverReadOnly is for a range whose only delegation has just become a shared one.
func (t *Table) coverReadOnly(in inodeRange) {
	if set, enough := t.readOnlyInodes(in); enough {
		t.setRole(in, set, RoleCovered)
	}
}

// isChange reports whether a conversion of a delegation is a valid one with settles or takesBack.
func (t *Table) isChange(l *lockRecord, req *ConvertRequest) bool {
	return t.level >= sharingLevel && isDelegation(req.Mode, Delegation, req.WaitOptions) &&
		(req.Flags == settles && l.granted == EX || req.Flags == takesBack && req.Mode == EX)
}

// serveCovered follows a conversion of a delegation. It decides the requests that need no more reports, and repeats the recall for the others.
func (t *Table) serveCovered(in inodeRange, flags Flags) {
	contended := t.contended(in)
	if flags == settles {
		t.setRole(in, t.inodesWith(in, t.hasHolder), RoleOrdinary)
	}
	for _, resource := range contended {
		if t.resources.Get(resource).role == RoleOrdinary {
			t.serveUncovered(resource)
		} else if t.grant(resource); t.resources.Get(resource).contention != 0 {
			t.recall(resource)
		}
	}
}

func (t *Table) hasHolder(r *resourceRecord) bool {
	return r.head != 0 || t.queueHeads(r)[QueueConverting] != 0
}

// forgetCoveredValue follows an unlock. Requests that wait for reports keep no value block alive: the lock may have been taken back,
// and write without the table's knowledge.
func (t *Table) forgetCoveredValue(resource uint32) {
	if r := t.resources.Get(resource); r.role == RoleCovered && t.level >= sharingLevel && r.hasValue() && !t.hasHolder(r) {
		clear(t.values.Mut(r.value).bytes[:])
	}
}

// beginSharing grants the reads that have waited for shared delegations below sharingLevel.
func (t *Table) beginSharing() {
	for _, in := range slices.SortedFunc(maps.Keys(t.delegations), func(a, b inodeRange) int {
		return cmp.Or(cmp.Compare(a.lockspace, b.lockspace), cmp.Compare(a.number, b.number))
	}) {
		t.grantTouched(t.contended(in))
	}
}

// offer covers the inodes on which each resource has just one lock, a granted one of the session, and appends those locks to terms.
func (t *Table) offer(in inodeRange, s Session, terms []byte) []byte {
	shared := t.inodesWith(in, func(r *resourceRecord) bool {
		return r.contention != 0 || r.head == 0 || r.head != r.tail || t.locks.Get(r.head).session != s || t.locks.Get(r.head).entry != 0
	})
	var all []ranges.Offered
	for _, x := range t.inodes[in] {
		if r, inode := t.resources.Get(x.slot), ranges.Inode(x.offset); !shared.Has(inode) {
			value, invalid := t.writtenValue(r)
			all = append(all, ranges.Offered{Lock: uint64(t.locks.Get(r.head).id), Inode: inode, Value: value, Invalid: invalid})
		}
	}
	slices.SortFunc(all, func(a, b ranges.Offered) int {
		return cmp.Or(cmp.Compare(a.Inode, b.Inode), cmp.Compare(a.Lock, b.Lock))
	})

	var listed ranges.InodeSet
	complete := len(terms) // where the last inode ends
	for i, o := range all {
		if terms = o.Append(terms); len(terms) > maxOffer {
			break
		}
		if i == len(all)-1 || all[i+1].Inode != o.Inode {
			listed.Add(o.Inode)
			complete = len(terms)
		}
	}
	t.setRole(in, listed, RoleCovered)
	return terms[:complete]
}
