package lock

import (
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/slab"
)

// lostWriteLevel is the level from which a holder that loses PW or EX without a chance to write always leaves the value block
// not valid. Its flags do not matter: it needs ValBlk only when it writes. Below that level, unwritten blocks and those of
// orphans and demoted locks stay valid.
const lostWriteLevel = 3

// lostNamesLen is the length of a SpaceState.LostNames in bytes: one bit for each uint16.
const lostNamesLen = 1 << 16 / 8

// lostBits returns the bits of SpaceState.LostNames for a resourceHash. Snapshots depend on both functions.
func lostBits(hash uint32) [4]uint16 {
	h := slab.Mix64(uint64(hash))
	return [4]uint16{uint16(h), uint16(h >> 16), uint16(h >> 32), uint16(h >> 48)}
}

// addLost records that the first write to a resource may be lost.
func (s *SpaceState) addLost(hash uint32) { s.LostNames = addToFilter(s.LostNames, hash) }

// hasLost is true after addLost, and by chance for other resources.
func (s *SpaceState) hasLost(hash uint32) bool { return filterHas(s.LostNames, hash) }

// addToFilter adds a hash to a Bloom filter, which is empty or has lostNamesLen bytes.
func addToFilter(filter []byte, hash uint32) []byte {
	if len(filter) == 0 {
		filter = make([]byte, lostNamesLen)
	}
	for _, bit := range lostBits(hash) {
		filter[bit/8] |= 1 << (bit % 8)
	}
	return filter
}

func filterHas[F []byte | string](filter F, hash uint32) bool {
	if len(filter) == 0 {
		return false
	}
	for _, bit := range lostBits(hash) {
		if filter[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

// firstWriteLost reports whether the block of a resource without a valueRecord is not valid.
func (t *Table) firstWriteLost(r *resourceRecord) bool {
	sp := t.space(r.lockspace)
	// Where blocks outlive their locks, a lost log entry may have written one of any name.
	return r.value == lostValue || sp.KeepValues && (t.valuesLost != 0 || sp.AfterDrop || sp.hasLost(r.hash))
}

// rememberLost keeps firstWriteLost true for a resource that is about to be forgotten, if the write would have outlived it.
func (t *Table) rememberLost(r *resourceRecord) {
	if r.value != lostValue || t.valuesLost != 0 {
		return
	}
	if sp := t.space(r.lockspace); sp.KeepValues && !sp.AfterDrop {
		sp.addLost(r.hash)
	}
}

// RaiseLevel is SetLevel for the log entry that raises the cluster's level. It invalidates the value blocks of retained locks that
// the earlier level has left valid.
func (t *Table) RaiseLevel(level uint32) {
	if invariants {
		defer t.mustHold()
	}
	before := t.level
	if t.level = level; before < sharingLevel && level >= sharingLevel {
		defer t.beginSharing()
	}
	if before >= lostWriteLevel || level < lostWriteLevel {
		return
	}
	for _, k := range t.kept {
		orphans := t.retained.Get(k.entry).Until&retained.Adoption != 0
		for slot := k.locks.head; slot != 0; slot = t.locks.Get(slot).after {
			// Other written blocks are valid only if a recovery has written them since.
			if l := t.locks.Get(slot); l.granted >= PW && (orphans || !t.resources.Get(l.resource).hasValue()) {
				t.invalidateValue(l.resource)
			}
		}
	}
}
