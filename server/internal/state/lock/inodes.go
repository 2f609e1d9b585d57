package lock

import (
	"fmt"
	"slices"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/slab"
)

// From level 2 on, a session may grant the locks of a range of inodes by itself while it holds the range's delegation: a lock in EX, or in PR
// for NL, CR and PR. The resources of such a range are excluded (ordinary), or covered: the table may not know their holders.
// client/kernel/DESIGN.md has the protocol.

// Role is what a resource has to do with delegations of inodes. The numbers stand in snapshots.
type Role uint8

// The roles.
const (
	RoleOrdinary Role = iota
	// RoleCovered: its range is delegated, and the holders may have locks on it. Only reports and weaker modes are granted, and what isShared allows.
	RoleCovered
	// RoleDelegation: its locks are delegations. It has no queued requests. With EX it has a value block, which is invalid if the holder
	// has ended without its reports.
	RoleDelegation
)

// inodeLevel is the level from which inodes are delegated.
const inodeLevel = 2

// reportGrantsLevel is the level from which a report can grant new locks, besides conversions.
const reportGrantsLevel = 5

// inodeRange is a range of inodes in a lockspace.
type inodeRange struct{ lockspace, number uint32 }

// inodeResource is a resource that can be delegated.
type inodeResource struct {
	slot   uint32
	offset uint32 // of its inode in the range
}

// placeOf returns where a resource is in Table.inodes, if it can be delegated.
func placeOf(lockspace, slot uint32, name []byte) (inodeRange, inodeResource, bool) {
	inode, ok := ranges.Delegable(name)
	return inodeRange{lockspace, inode.Range()}, inodeResource{slot, uint32(inode % ranges.RangeInodes)}, ok
}

// listInode adds a new resource to Table.inodes.
func (t *Table) listInode(lockspace, slot uint32, name []byte) {
	if in, x, ok := placeOf(lockspace, slot, name); ok {
		t.resources.Mut(slot).place = uint32(len(t.inodes[in]))
		t.inodes[in] = append(t.inodes[in], x)
	}
}

// unlistInode takes a resource out of Table.inodes.
func (t *Table) unlistInode(lockspace, slot uint32, name []byte) {
	in, _, ok := placeOf(lockspace, slot, name)
	if !ok {
		return
	}
	all, place := t.inodes[in], t.resources.Get(slot).place
	all[place] = all[len(all)-1]
	t.resources.Mut(all[place].slot).place = place
	if t.inodes[in] = all[:len(all)-1]; len(all) == 1 {
		delete(t.inodes, in)
	}
}

// isCovered reports whether a resource is covered, or with slot 0 whether a new one of that name would be. An inode with an excluded
// resource has had one since before each delegation, so all holders know it.
func (t *Table) isCovered(lockspace, slot uint32, name []byte) bool {
	if slot != 0 {
		return t.resources.Get(slot).role == RoleCovered
	}
	if len(t.delegations) == 0 {
		return false
	}
	in, x, ok := placeOf(lockspace, 0, name)
	return ok && t.delegations[in] != 0 && !slices.ContainsFunc(t.inodes[in], func(other inodeResource) bool {
		return other.offset == x.offset && t.resources.Get(other.slot).role == RoleOrdinary
	})
}

// excluded returns the inodes of a range on which a delegation in a mode must grant no new lock, and whether any of them is covered.
func (t *Table) excluded(in inodeRange, mode Mode) (set *ranges.InodeSet, covers bool) {
	set = new(ranges.InodeSet)
	for _, x := range t.inodes[in] {
		r := t.resources.Get(x.slot)
		isInWay := r.role == RoleCovered && (mode == EX || !t.isReadOnly(r))
		if covers = covers || isInWay; r.role != RoleCovered || isInWay && t.level >= sharingLevel {
			set.Add(ranges.Inode(x.offset))
		}
	}
	return set, covers
}

// rangeOf returns the range of a delegation's resource.
func (t *Table) rangeOf(r *resourceRecord) inodeRange {
	number, _ := ranges.Delegated(t.nameOf(r))
	return inodeRange{r.lockspace, number}
}

// delegationOf returns the resource of the delegations that cover a resource.
func (t *Table) delegationOf(covered uint32) uint32 {
	r := t.resources.Get(covered)
	in, _, _ := placeOf(r.lockspace, 0, t.nameOf(r))
	return t.delegations[in]
}

// delegateInodes grants a new delegation at once, or refuses it.
func (t *Table) delegateInodes(o *session, req *LockRequest) Reply {
	plain := LockRequest{ID: req.ID, Lockspace: req.Lockspace, Name: req.Name, Mode: req.Mode}
	if why := t.checkLock(o, &plain); why != reason.None {
		return refuse(why)
	}
	number, ok := ranges.Delegated(req.Name)
	if !ok || !isDelegation(req.Mode, req.Flags, req.WaitOptions) || t.space(req.Lockspace).KeepValues {
		return refuse(reason.Invalid)
	}

	in, resource := inodeRange{req.Lockspace, number}, t.findResource(req.Lockspace, req.Name)
	_, covers := t.excluded(in, req.Mode)
	switch {
	case resource != t.delegations[in], covers, t.mayBeLost(req.Lockspace, NL, req.Mode, 0):
		return refuse(reason.TryFailed)
	case resource != 0 && t.canGrant(resource, &candidate{mode: req.Mode, isNew: true}) != noObstacle:
		if _, enough := t.readOnlyInodes(in); enough && req.Mode == PR { // requests for excluded inodes recall nothing
			t.askHolders(resource, PR, 0)
		}
		return refuse(reason.TryFailed)
	case resource == 0 && t.rejectsResource(o, 0, req.Lockspace):
		return refuse(reason.MaxResources)
	case resource == 0:
		resource = t.addResource(req.Lockspace, req.Name, RoleDelegation)
		if t.delegations[in] = resource; req.Mode == PR {
			t.coverReadOnly(in)
		}
	}
	slot, l := t.newLock(o, req.ID, resource)
	l.requested = req.Mode
	reply := t.holdDelegation(slot, true)
	set, _ := t.excluded(in, req.Mode)
	reply.Value = set[:]
	return reply
}

func isDelegation(mode Mode, flags Flags, options WaitOptions) bool {
	return (mode == PR || mode == EX) && flags == Delegation && options == WaitOptions{}
}

// convertDelegation changes the mode of a delegation at once, or refuses that. The recall is repeated: a new process converts to
// the same mode.
func (t *Table) convertDelegation(slot uint32, req *ConvertRequest) Reply {
	l := t.locks.Get(slot)
	resource := l.resource
	if !isDelegation(req.Mode, req.Flags, req.WaitOptions) && !t.isChange(l, req) {
		return refuse(reason.Invalid)
	}
	in, session := t.rangeOf(t.resources.Get(resource)), l.session
	if req.Flags != Delegation && (t.retained.Frozen || t.mayBeLost(in.lockspace, NL, EX, 0)) { // an inode may have locks that the table has lost
		return refuse(reason.TryFailed)
	}
	_, covers := t.excluded(in, req.Mode)
	if (req.Mode > l.granted || req.Flags == takesBack) && (covers || t.canGrant(resource, &candidate{slot: slot, mode: req.Mode, isNew: true}) != noObstacle) {
		return refuse(reason.TryFailed)
	}
	t.dequeue(slot)
	t.locks.Mut(slot).requested = req.Mode
	reply := t.holdDelegation(slot, false)
	if t.level >= sharingLevel {
		t.serveCovered(in, req.Flags)
	}
	if req.Flags == settles && req.Mode == PR {
		t.coverReadOnly(in)
	}
	set, covers := t.excluded(in, req.Mode)
	if covers && t.locks.Get(slot).blocking == 0 {
		t.ask(slot, EX)
	}
	if reply.Value = set[:]; req.Flags == takesBack {
		reply.Value = t.offer(in, session, reply.Value)
	}
	return reply
}

// holdDelegation is hold with the reply for a delegation, without the excluded inodes.
func (t *Table) holdDelegation(slot uint32, first bool) Reply {
	t.setAdmission(admission{slot: slot})
	reply := t.hold(slot, first, 0, nil)
	resource := t.locks.Get(slot).resource
	if reply.Mode == EX {
		t.ensureValue(resource)
	}
	if t.level >= sharingLevel {
		reply.Status |= ranges.StatusSharing
	}
	reply.Number = t.allowance(t.resources.Get(resource).lockspace)
	return reply
}

// report enters a lock that the holder of a delegation has granted. No limit applies: the lock is held already.
func (t *Table) report(o *session, req *LockRequest) Reply {
	switch {
	case o == nil:
		return refuse(reason.NoSession)
	case !t.joined(req.Lockspace, o.number):
		return refuse(reason.NoLockspace)
	case req.ID == 0 || req.Mode >= modes || req.Flags&^(Report|ValBlk|IvValBlk) != 0 || len(req.Value) > t.space(req.Lockspace).valueBytes():
		return refuse(reason.Invalid)
	}
	resource := t.findResource(req.Lockspace, req.Name)
	if slot := t.findLock(o.number, req.ID); slot != 0 && t.locks.Get(slot).resource == resource {
		return Reply{Outcome: Noted}
	}
	delegated := t.delegatedMode(o.number, req.Lockspace, req.Name)
	switch {
	case t.inUse(o, req.ID):
		return refuse(reason.Invalid)
	case delegated == NL || claimsMore(req.Mode, delegated) || !t.isCovered(req.Lockspace, resource, req.Name):
		return refuse(reason.NotHeld)
	case resource == 0:
		resource = t.addResource(req.Lockspace, req.Name, RoleCovered)
	case t.resources.Get(resource).heldSet(NL)&conflicts[req.Mode] != 0:
		return refuse(reason.TryFailed)
	}

	slot, l := t.newLock(o, req.ID, resource)
	l.requested = req.Mode
	t.useAdmission(o.number, resource)
	if delegated == EX {
		t.writeValue(resource, req.Flags, req.Value)
	}
	if at := t.resources.Get(resource).contention; at != 0 { // the new holder is asked when the delegations have ended
		t.contentions.Mut(at).notified = 0
	}
	reply := t.hold(slot, true, 0, nil)
	// A conversion that this lock blocks may have an alternative, and then no longer holds up the requests behind it.
	t.grantQueued(resource, t.level < reportGrantsLevel)
	return reply
}

// delegatedMode returns the mode of a session's delegation for a name, NL if it has none.
func (t *Table) delegatedMode(s Session, lockspace uint32, name []byte) (mode Mode) {
	if in, _, ok := placeOf(lockspace, 0, name); ok && t.delegations[in] != 0 {
		t.eachHolder(t.resources.Get(t.delegations[in]), func(_ uint32, l *lockRecord) bool {
			if l.session == s && l.entry == 0 {
				mode = l.granted
			}
			return mode == NL
		})
	}
	return mode
}

// addResource makes a resource that can be found.
func (t *Table) addResource(lockspace uint32, name []byte, role Role) uint32 {
	slot := t.newResource(t.space(lockspace), name)
	t.resources.Mut(slot).role = role
	slab.Insert(&t.resourceIndex, &t.resources, slot)
	return slot
}

// needsReports reports whether a request on a covered resource may conflict with a lock that is not reported, or read an old value block.
func (t *Table) needsReports(c *candidate, mode Mode) bool {
	if c.slot == 0 {
		return true
	}
	l := t.locks.Get(c.slot)
	return l.queue == QueueWaiting || claimsMore(mode, l.granted)
}

// recall asks for the reports if a resource is covered.
func (t *Table) recall(resource uint32) {
	r := t.resources.Get(resource)
	if r.role != RoleCovered {
		return
	}
	delegation := t.delegationOf(resource)
	if r.contention != 0 {
		t.contentions.Mut(r.contention).delegation = delegation
	}
	t.askHolders(delegation, t.recallMode(r), 0)
}

// waitsForReports takes AwaitReports out of the flags of a request, and reports whether the request may be queued for a delegation.
func (t *Table) waitsForReports(flags *Flags) bool {
	if *flags&AwaitReports == 0 || t.level < inodeLevel {
		return *flags&NoQueue == 0
	}
	*flags &^= AwaitReports
	return true
}

// recallForTry asks for the reports if a name is covered, and reports whether it is.
func (t *Table) recallForTry(lockspace uint32, name []byte) bool {
	if len(t.delegations) == 0 || !t.isCovered(lockspace, t.findResource(lockspace, name), name) {
		return false
	}
	in, _, _ := placeOf(lockspace, 0, name)
	t.askHolders(t.delegations[in], EX, 0)
	return true
}

// convertAfterReports queues a conversion that only a delegation keeps from being granted in place. It comes first: behind a
// conversion that waits for its lock it would be a deadlock.
func (t *Table) convertAfterReports(c *candidate, req *ConvertRequest) Reply {
	t.queueConversion(c, req, t.lastToken, false)
	t.convertFirst(c.slot)
	return Reply{Outcome: Queued, Mode: req.Mode}
}

// convertFirst moves a queued conversion to the head.
func (t *Table) convertFirst(slot uint32) {
	w := t.waitOf(t.locks.Get(slot))
	t.dequeue(slot)
	t.setWait(slot, WaitOptions{Timeout: w.timeout}) // dequeue has dropped it
	l := t.locks.Mut(slot)
	if l.wait != 0 {
		t.watch(slot)
	}
	t.pushHead(slot, l, QueueConverting)
}

// uncover makes the resources of a range ordinary, whose last delegation has ended. unreported says that value blocks may have been written.
func (t *Table) uncover(in inodeRange, unreported bool) {
	delete(t.delegations, in)
	contended := t.contended(in)
	t.setRole(in, t.inodesWith(in, func(r *resourceRecord) bool { return r.role == RoleCovered }), RoleOrdinary)
	for _, resource := range contended {
		if unreported {
			t.ensureValue(resource).invalid = true
		}
		t.serveUncovered(resource)
	}
}

// contended returns the covered resources of a range that have queued requests.
func (t *Table) contended(in inodeRange) (all []uint32) {
	for _, x := range t.inodes[in] {
		if r := t.resources.Get(x.slot); r.role == RoleCovered && r.contention != 0 {
			all = append(all, x.slot)
		}
	}
	slices.SortFunc(all, func(a, b uint32) int { // the order of Table.inodes differs between servers
		return slices.Compare(t.nameOf(t.resources.Get(a)), t.nameOf(t.resources.Get(b)))
	})
	return all
}

// serveUncovered decides the queued requests of a resource that has become ordinary.
func (t *Table) serveUncovered(resource uint32) {
	t.contentions.Mut(t.resources.Get(resource).contention).delegation = 0
	since := t.lastToken
	t.releaseDue(resource)
	t.decideTries(resource)
	t.sendCallbacks(resource, since)
	t.sweepResource(resource)
}

// decideTries grants what is possible on a resource, and refuses the requests with NoQueue that have waited for reports in vain.
func (t *Table) decideTries(resource uint32) {
	for {
		t.grantQueued(resource, false)
		tried := uint32(0)
		t.eachQueuedWith(resource, tryingFor(allModes), func(slot uint32, l *lockRecord) bool {
			if l.flags&NoQueue != 0 {
				tried = slot
			}
			return tried == 0
		})
		if tried == 0 {
			return
		}
		l := t.locks.Get(tried)
		if l.queue == QueueConverting && t.canGrant(resource, &candidate{slot: tried, mode: l.requested, flags: l.flags, isNew: true}) == noObstacle {
			t.convertFirst(tried) // a later conversion has passed it
			continue
		}
		if l.flags&NoQueueBast != 0 {
			t.askForTry(resource, l.requested, tried)
		}
		t.denyLock(tried, &Denial{Session: l.session, ID: l.id, Reason: reason.TryFailed})
	}
}

// eachDelegation calls yield for the delegations for whose reports the queued requests of a resource wait. It works on a clone.
func (t *Table) eachDelegation(c *contentionRecord, yield func(uint32, *lockRecord) bool) {
	if c.delegation != 0 {
		t.eachHolder(t.resources.Get(c.delegation), yield)
	}
}

// addDelegations shows the delegations for which requests wait as granted locks of their resource, with the flag Delegation.
func (t *Table) addDelegations(resource uint32, state *ResourceState) {
	if at := t.resources.Get(resource).contention; at != 0 {
		t.eachDelegation(t.contentions.Get(at), func(slot uint32, _ *lockRecord) bool {
			shown := t.stateOf(slot)
			shown.Flags |= Delegation
			state.Locks = slices.Insert(state.Locks, 0, shown)
			return true
		})
	}
}

// restoreRole gives a restored resource its role, if its name can have that.
func (t *Table) restoreRole(slot uint32, state *ResourceState) error {
	_, isInode := ranges.Delegable(state.Name)
	number, isRange := ranges.Delegated(state.Name)
	switch {
	case state.Role == RoleDelegation && isRange && !slices.ContainsFunc(state.Locks, func(l LockState) bool { return l.Queue != QueueGranted }):
		t.delegations[inodeRange{state.Lockspace, number}] = slot
	case state.Role != RoleOrdinary && (state.Role != RoleCovered || !isInode):
		return fmt.Errorf("resource %q cannot have role %d", state.Name, state.Role)
	}
	t.resources.Mut(slot).role = state.Role
	return nil
}

// linkDelegations ends the restoring of roles.
func (t *Table) linkDelegations() error {
	for slot := uint32(1); slot < t.resources.End(); slot++ {
		r := t.resources.Get(slot)
		if r.role == RoleCovered && r.contention != 0 {
			t.contentions.Mut(r.contention).delegation = t.delegationOf(slot)
		}
		if err := t.checkRole(slot); err != nil {
			return err
		}
	}
	return nil
}

// checkRole checks that a resource is covered only while its range is delegated, and that its queued requests name the delegation.
func (t *Table) checkRole(slot uint32) error {
	r, delegation := t.resources.Get(slot), uint32(0)
	if r.role == RoleCovered {
		if delegation = t.delegationOf(slot); delegation == 0 {
			return fmt.Errorf("resource %q is covered by no delegation", t.nameOf(r))
		}
	}
	if r.contention != 0 && t.contentions.Get(r.contention).delegation != delegation {
		return fmt.Errorf("resource %q: requests wait for the wrong delegation", t.nameOf(r))
	}
	return nil
}
