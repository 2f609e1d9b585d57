package lock

import (
	"cmp"
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/reason"
)

// From level 3 on, a node keeps any number of locks under its delegations. A report cannot be refused, so the holder of a recalled
// delegation first asks for room, unless its reports fit into the allowance of its newest grant. Only the holder knows their number.

const (
	admissionLevel = 3
	// maxReports bounds an admission, so that sums cannot overflow.
	maxReports = 1 << 24
)

// admission is the newest call of Admit for a delegation, until that is converted or ends.
type admission struct {
	slot uint32
	// reports is how many are still expected; never 0. Unless refused they count for the limits as locks and as resources.
	reports uint32
	refused bool
}

func (a admission) reserved() int {
	if a.refused {
		return 0
	}
	return int(a.reports)
}

// Admit reserves room for reports under a delegation, in place of an earlier reservation: Noted, with a new allowance as Number. Without
// room it is Refused with MaxLocks or MaxResources. With NoQueue the holder has no need of its own: if there is neither room nor a waiting request,
// the recall ends, with TryFailed. It may exceed the limits with Recovery, or if such a request waits. Also Refused with
// Invalid or NotHeld.
func (t *Table) Admit(s Session, id ID, reports uint64, flags Flags) Reply {
	if invariants {
		defer t.mustHold()
	}
	if t.level < admissionLevel || reports > maxReports || flags&^(Recovery|NoQueue) != 0 {
		return refuse(reason.Invalid)
	}
	slot := t.findLock(s, id)
	if slot == 0 || t.resources.Get(t.locks.Get(slot).resource).role != RoleDelegation {
		return refuse(reason.NotHeld)
	}
	t.setAdmission(admission{slot: slot})
	resource, why := t.locks.Get(slot).resource, t.lacksRoom(int(reports), 0)
	if why != reason.None {
		switch waits, replays := t.awaitsReports(resource); {
		case !waits && flags&NoQueue != 0:
			t.locks.Mut(slot).blocking = 0 // the next request recalls it again
			t.noteTraits(slot)
			return refuse(reason.TryFailed)
		case replays:
			why = t.lacksRoom(int(reports), 3)
		case flags&Recovery != 0:
			why = t.lacksRoom(int(reports), 2)
		}
	}
	t.setAdmission(admission{slot, uint32(reports), why != reason.None})
	if why != reason.None {
		return refuse(why)
	}
	return Reply{Outcome: Noted, Number: t.allowance(t.resources.Get(resource).lockspace)}
}

// lacksRoom returns the limit that so many more locks would exceed. They may take so many quarters of the room for journal replays, whose
// own locks need the last one. With 0 they leave half of the reserve.
func (t *Table) lacksRoom(reports int, quarters uint64) reason.Reason {
	exceeds := func(used int, limit uint64) bool {
		return reports > 0 && limit > 0 && overLimit(used+reports-1, limit-limit/reservePart/2+max(limit, recoveryRoom)/4*quarters)
	}
	switch {
	case exceeds(t.records(), t.limits.Locks):
		return reason.MaxLocks
	case exceeds(t.liveResources(), t.limits.Resources):
		return reason.MaxResources
	}
	return reason.None
}

// awaitsReports reports whether requests wait for the delegations of a resource, and whether one has Recovery.
func (t *Table) awaitsReports(delegation uint32) (waits, replays bool) {
	for _, x := range t.inodes[t.rangeOf(t.resources.Get(delegation))] {
		if r := t.resources.Get(x.slot); r.role == RoleCovered && r.contention != 0 {
			waits, replays = true, replays || t.contentions.Get(r.contention).recovery > 0
		}
	}
	return waits, replays
}

// allowance returns how many locks a session may report in a lockspace without Admit. Older daemons keep no more than that.
func (t *Table) allowance(lockspace uint32) uint32 {
	room, limit := uint64(t.servedRoom(lockspace)), t.limits.Resources
	if t.level >= admissionLevel && limit > 0 {
		free := limit - min(uint64(t.liveResources()), limit)
		room = min(room, free/reservePart/uint64(max(1, len(t.space(lockspace).Members))))
	}
	return uint32(room)
}

func (t *Table) findAdmission(slot uint32) (int, bool) {
	return slices.BinarySearchFunc(t.admissions, slot, func(a admission, slot uint32) int { return cmp.Compare(a.slot, slot) })
}

// setAdmission replaces that of a lock. Without reports it removes it.
func (t *Table) setAdmission(a admission) {
	i, ok := t.findAdmission(a.slot)
	if ok {
		t.admitted -= t.admissions[i].reserved()
		t.admissions = slices.Delete(t.admissions, i, i+1)
	}
	if a.reports > 0 {
		t.admitted += a.reserved()
		t.admissions = slices.Insert(t.admissions, i, a)
	}
}

// useAdmission counts a session's report on a covered resource.
func (t *Table) useAdmission(s Session, covered uint32) {
	t.eachHolder(t.resources.Get(t.delegationOf(covered)), func(slot uint32, l *lockRecord) bool {
		if i, ok := t.findAdmission(slot); ok && l.session == s && !t.admissions[i].refused {
			t.setAdmission(admission{slot: slot, reports: t.admissions[i].reports - 1})
		}
		return true
	})
}

// recallsWait reports whether a session waits for room.
func (t *Table) recallsWait() bool {
	return slices.ContainsFunc(t.admissions, func(a admission) bool { return a.refused && t.locks.Get(a.slot).entry == 0 })
}

// stateOf is lockState with the admission.
func (t *Table) stateOf(slot uint32) LockState {
	state := t.lockState(t.locks.Get(slot))
	if i, ok := t.findAdmission(slot); ok {
		state.Reports, state.NoRoom = t.admissions[i].reports, t.admissions[i].refused
	}
	return state
}

func (t *Table) restoreAdmission(slot uint32, state *LockState) error {
	if state.Reports == 0 && !state.NoRoom {
		return nil
	}
	if state.Reports == 0 || state.Reports > maxReports || t.resources.Get(t.locks.Get(slot).resource).role != RoleDelegation {
		return fmt.Errorf("it cannot have an admission for %d reports", state.Reports)
	}
	t.setAdmission(admission{slot, state.Reports, state.NoRoom})
	return nil
}
