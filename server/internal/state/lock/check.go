package lock

import (
	"cmp"
	"fmt"

	"lock_gulmd/server/internal/state/retained"
)

// Check returns the first inconsistency in the table, nil if there is none. It walks
// the whole table: for tests, and for a server that suspects itself. Not for clones.
func (t *Table) Check() error {
	queued := 0
	for slot := uint32(1); slot < t.resources.End(); slot++ {
		if t.resources.Get(slot).lockspace == 0 {
			continue
		}
		n, err := t.checkResource(slot)
		if err == nil {
			err = cmp.Or(t.checkRole(slot), t.checkCrowd(slot, n))
		}
		if err != nil {
			return err
		}
		queued += n
	}

	listed := 0
	for i := range t.sessions {
		o := &t.sessions[i]
		if err := t.checkList(&o.locks, func(l *lockRecord) bool { return l.entry == 0 && l.session == o.number }); err != nil {
			return fmt.Errorf("session %d: %w", o.number, err)
		}
		listed += o.locks.count
	}
	for i := range t.kept {
		k := &t.kept[i]
		if err := t.checkList(&k.locks, func(l *lockRecord) bool { return l.entry == k.entry }); err != nil {
			return fmt.Errorf("retained entry %d: %w", k.entry, err)
		}
		listed += k.locks.count
	}
	if queued != t.locks.Used() || listed != queued {
		return fmt.Errorf("%d locks exist, %d are queued, %d are listed", t.locks.Used(), queued, listed)
	}
	if err := t.ranges.Check(t.lastToken); err != nil {
		return fmt.Errorf("byte ranges: %w", err)
	}
	if err := t.checkCounts(); err != nil {
		return err
	}
	return t.checkAround()
}

// checkList checks a list of locks, all of which must match.
func (t *Table) checkList(list *lockList, match func(*lockRecord) bool) error {
	n, order := 0, uint64(0)
	for slot := list.head; slot != 0; slot = t.locks.Get(slot).after {
		l := t.locks.Get(slot)
		if !match(l) || l.order <= order {
			return fmt.Errorf("lock %d of session %d is listed here, or out of order", l.id, l.session)
		}
		n++
		order = l.order
	}
	if n != list.count {
		return fmt.Errorf("%d locks are counted, %d are listed", list.count, n)
	}
	return nil
}

// checkAround is Check without a walk over the locks.
func (t *Table) checkAround() error {
	ended := 0
	for i := range t.sessions {
		o := &t.sessions[i]
		if !o.unacknowledged.Sound() {
			return fmt.Errorf("session %d: ended requests are not found where they are", o.number)
		}
		ended += o.unacknowledged.Count()
	}
	if ended != t.unacknowledged {
		return fmt.Errorf("%d ended requests are counted, %d are listed", t.unacknowledged, ended)
	}

	waits := 0
	for at := uint32(1); at < t.waits.End(); at++ {
		if t.waits.Get(at).since != 0 {
			waits++
		}
	}
	if waits != t.watched.Count {
		return fmt.Errorf("%d requests with an owner or a timeout wait, %d are counted", waits, t.watched.Count)
	}

	for i := range t.spaces {
		sp := &t.spaces[i]
		if t.isEmpty(sp) {
			return fmt.Errorf("lockspace %q is empty", sp.Name)
		}
		if err := t.checkSpaceState(&sp.SpaceState); err != nil {
			return err
		}
	}
	for i := range t.retained.All() {
		e := &t.retained.All()[i]
		if t.space(e.Lockspace) == nil || t.space(e.Lockspace).Policy != e.Policy {
			return fmt.Errorf("retained entry %d is in lockspace %d, which does not exist or has another policy", e.Number, e.Lockspace)
		}
		if e.Until&retained.Journal == 0 && t.HeldByEntry(e.Number) == 0 {
			return fmt.Errorf("retained entry %d holds nothing", e.Number)
		}
	}
	return nil
}

func (t *Table) checkSpaceState(s *SpaceState) error {
	if s.Policy >= retained.Policies || s.Lease > MaxLease || (s.Lease != 0) != (s.Policy == retained.PolicyLease) {
		return fmt.Errorf("lockspace %q has policy %d and a lease of %d ms", s.Name, s.Policy, s.Lease)
	}
	if n := len(s.LostNames); n != 0 && (n != lostNamesLen || !s.KeepValues) {
		return fmt.Errorf("lockspace %q cannot have %d bytes of lost names", s.Name, n)
	}
	for i, m := range s.Members {
		if i > 0 && m <= s.Members[i-1] || t.session(m) == nil {
			return fmt.Errorf("lockspace %q has members %v, of which %d is no session or out of order", s.Name, s.Members, m)
		}
	}
	return nil
}

// checkResource checks one resource and returns how many locks it has.
func (t *Table) checkResource(slot uint32) (int, error) {
	r := t.resources.Get(slot)
	heads := t.queueHeads(r)
	n := 0
	var counted, live resourceRecord // all holders, and those that no request passes
	for q, head := range heads {
		for at := head; at != 0; at = t.locks.Get(at).next {
			l := t.locks.Get(at)
			n++
			if l.resource != slot || l.queue != Queue(q) {
				return 0, fmt.Errorf("resource %q: lock %d of session %d belongs elsewhere", t.nameOf(r), l.id, l.session)
			}
			if l.queue == QueueWaiting {
				continue
			}
			counted.countAny(l.granted)
			if l.entry == 0 || t.retained.Get(l.entry).Until == retained.Adoption {
				live.countAny(l.granted)
			}
		}
	}
	switch {
	case live.strong&incompatible != 0:
		return 0, fmt.Errorf("resource %q: incompatible modes are held by sessions", t.nameOf(r))
	case n == 0 && (!r.hasValue() || !t.space(r.lockspace).KeepValues):
		return 0, fmt.Errorf("resource %q is empty", t.nameOf(r))
	case counted.shared != r.shared || counted.strong != r.strong:
		return 0, fmt.Errorf("resource %q counts its modes wrongly", t.nameOf(r))
	case (heads[QueueConverting]|heads[QueueWaiting] != 0) != (r.contention != 0):
		return 0, fmt.Errorf("resource %q: contention record out of step", t.nameOf(r))
	case r.role == RoleCovered:
		return n, nil // a new holder can free the alternative mode of a request, which is granted when the recall ends
	}
	return n, t.checkGranted(slot)
}

// checkGranted checks that the queued request whose turn it is could not have been granted.
// Those that ignore the order depend on a limit, which may have changed.
func (t *Table) checkGranted(resource uint32) error {
	r := t.resources.Get(resource)
	if r.contention == 0 {
		return nil
	}
	c := t.queuedCandidate(t.contentions.Get(r.contention).first())
	if t.canGrant(resource, &c) == noObstacle || t.nextRecovery(resource, false).slot != 0 {
		return fmt.Errorf("resource %q: a queued request could be granted and is not", t.nameOf(r))
	}
	return nil
}
