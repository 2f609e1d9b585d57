package lock

import (
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/retained"
)

// stepsLevel is the level from which byte ranges, purges and drops are released in steps, as the locks of ended sessions always are.
const stepsLevel = 3

// giveUpRanges is changeRanges for a change in which a session may give up any number of ranges.
func (t *Table) giveUpRanges(s Session, change func(*byterange.Step)) {
	if t.level < stepsLevel || t.ranges.Held(uint64(s)) <= byterange.ReleaseStep {
		t.changeRanges(change)
		return
	}
	due := map[uint32]uint32{}
	t.changeRanges(func(at *byterange.Step) {
		at.Later = func(lockspace uint32) uint32 { return t.dueEntry(due, t.session(s), lockspace) }
		change(at)
	})
	if len(due) > 0 {
		t.countReleasing()
	}
}

// releaseDueRanges is releaseDue for a request for a range that cannot wait, and whose reply depends on so many conflicts.
func (t *Table) releaseDueRanges(s Session, req *RangeRequest, conflicts int) {
	isDue := func(entry uint32) bool { return t.retained.Get(entry).Until == 0 }
	// Grants to waiting requests can merge or weaken the conflicts that were seen, and so bring further ones into the reply.
	for found := true; found && t.releasingRanges > 0; {
		t.changeRetainedRanges(t.retained.Due(), func() {
			t.changeRanges(func(at *byterange.Step) {
				found = t.ranges.ReleaseInWay(at, req.owner(s), req.file(), req.Span, req.After, conflicts, isDue)
			})
		})
		if found {
			t.forgetEmptyEntries()
			t.countReleasing()
		}
	}
}

// giveUpEntries is releaseEntries for a purge or a drop. Without a mask, many locks and ranges are released in steps.
func (t *Table) giveUpEntries(which func(*retained.Entry) bool, mask []byte) (n int) {
	var entries []uint32
	all := t.retained.All()
	for i := range all {
		if e := &all[i]; which(e) {
			entries = append(entries, e.Number)
			n += t.HeldByEntry(e.Number)
		}
	}
	if t.level < stepsLevel || len(mask) > 0 || n <= releaseStep {
		return t.releaseEntries(entries, mask, false)
	}
	t.retained.GiveUp(which)
	t.ReleaseRetained()
	return n
}
