package lock

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/reason"
)

// dropLevel is the level from which kept values can be dropped.
const dropLevel = 5

// DropValues removes a lockspace that only its kept values keep. In a later lockspace of that name with KeepValues, no block is valid
// until it is written. It is rejected with NoLockspace, or with InUse if the lockspace has members or retained locks.
func (t *Table) DropValues(name []byte) reason.Reason {
	if invariants {
		defer t.mustHold()
	}
	i := slices.IndexFunc(t.spaces, func(sp space) bool { return sp.Name == string(name) })
	if i < 0 {
		return reason.NoLockspace
	}
	sp := &t.spaces[i]
	number := sp.Number
	if t.isUsed(sp) {
		return reason.InUse
	}

	t.dropped = string(addToFilter([]byte(t.dropped), resourceHash(0, name)))
	sp.KeepValues, sp.LostNames = false, nil // so that nothing keeps a resource or the lockspace
	for slot := uint32(1); t.ResourcesIn(number) > 0 && slot < t.resources.End(); slot++ {
		if t.resources.Get(slot).lockspace == number {
			t.sweepResource(slot)
		}
	}
	t.sweepSpace(number)
	return reason.None
}

// spareSpace returns the name of the lockspace that a new one displaces, nil for none. From half of the limit on, that is the oldest
// one that has nothing but LostNames. Dropping it loses no value, and applications that never write one cannot fill the table.
func (t *Table) spareSpace() []byte {
	if t.level < dropLevel || !overLimit(2*len(t.spaces), t.limits.Lockspaces) {
		return nil
	}
	for i := range t.spaces {
		if sp := &t.spaces[i]; sp.resources == 0 && !t.isUsed(sp) {
			return []byte(sp.Name)
		}
	}
	return nil
}

func (t *Table) isUsed(sp *space) bool { return len(sp.Members) > 0 || t.retained.In(sp.Number) }

// mayHaveDropped is true after DropValues of that name, and by chance for other names.
func (t *Table) mayHaveDropped(name []byte) bool { return filterHas(t.dropped, resourceHash(0, name)) }

// ResourcesIn returns how many resources a lockspace has, those with only a kept value included.
func (t *Table) ResourcesIn(number uint32) int {
	if sp := t.space(number); sp != nil {
		return sp.resources
	}
	return 0
}

func (t *Table) checkDropped() error {
	if n := len(t.dropped); n != 0 && n != lostNamesLen {
		return fmt.Errorf("the filter of dropped lockspaces has %d bytes, want %d", n, lostNamesLen)
	}
	return nil
}
