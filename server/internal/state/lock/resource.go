package lock

import "lock_gulmd/server/internal/state/slab"

// resourceHash is FNV-1a over the lockspace's number and the name.
func resourceHash(lockspace uint32, name []byte) uint32 {
	h := uint64(14695981039346656037)
	for s := 0; s < 32; s += 8 {
		h = (h ^ uint64(byte(lockspace>>s))) * 1099511628211
	}
	for _, b := range name {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return uint32(slab.Mix64(h))
}

// findResource returns the slot of a resource, 0 if it does not exist.
func (t *Table) findResource(lockspace uint32, name []byte) uint32 {
	hash := resourceHash(lockspace, name)
	for slot, i := t.resourceIndex.Next(hash, hash); slot != 0; slot, i = t.resourceIndex.Next(hash, i) {
		if r := t.resources.Get(slot); r.hash == hash && r.lockspace == lockspace && string(t.names.Get(&r.name)) == string(name) {
			return slot
		}
	}
	return 0
}

// newResource makes a resource that is in no index yet.
func (t *Table) newResource(sp *space, name []byte) uint32 {
	slot, r := t.resources.Alloc()
	r.lockspace = sp.Number
	r.hash = resourceHash(sp.Number, name)
	t.names.Set(&r.name, name)
	t.listInode(sp.Number, slot, name)
	sp.resources++
	return slot
}

// nameOf returns the resource's name; the bytes belong to the table.
func (t *Table) nameOf(r *resourceRecord) []byte { return t.names.Get(&r.name) }

// sweepResource forgets a resource without locks. It may be called twice.
func (t *Table) sweepResource(slot uint32) {
	r := t.resources.Get(slot)
	if r.lockspace == 0 || r.head != 0 || r.contention != 0 {
		return
	}
	if r.hasValue() && t.space(r.lockspace).KeepValues {
		return
	}
	t.rememberLost(r)
	if r.role == RoleDelegation {
		t.uncover(t.rangeOf(r), r.hasValue() && t.values.Get(r.value).invalid)
	}
	if r.hasValue() {
		t.values.Release(r.value)
	}

	lockspace := r.lockspace
	t.unlistInode(lockspace, slot, t.nameOf(r))
	t.names.Drop(&t.resources.Mut(slot).name)
	slab.Remove(&t.resourceIndex, &t.resources, slot)
	t.resources.Release(slot)
	t.space(lockspace).resources--
	t.sweepSpace(lockspace)
}

// ensureContention returns the contention record of a resource for writing.
func (t *Table) ensureContention(resource uint32) *contentionRecord {
	if c := t.resources.Get(resource).contention; c != 0 {
		return t.contentions.Mut(c)
	}
	slot, c := t.contentions.Alloc()
	t.resources.Mut(resource).contention = slot
	return c
}

// dropContention forgets the contention record once no request is queued.
func (t *Table) dropContention(resource uint32) {
	slot := t.resources.Get(resource).contention
	if slot == 0 {
		return
	}
	if c := t.contentions.Get(slot); c.convertHead == 0 && c.waitHead == 0 {
		t.contentions.Release(slot)
		t.resources.Mut(resource).contention = 0
	}
}

// queueHeads returns the first lock of each queue of a resource, 0 for an empty one.
func (t *Table) queueHeads(r *resourceRecord) [3]uint32 {
	heads := [3]uint32{r.head}
	if r.contention != 0 {
		q := t.contentions.Get(r.contention)
		heads[QueueConverting] = q.convertHead
		heads[QueueWaiting] = q.waitHead
	}
	return heads
}

// queueEnds returns the links of one queue of a resource for writing.
func (t *Table) queueEnds(resource uint32, q Queue) (head, tail *uint32) {
	switch q {
	case QueueGranted:
		r := t.resources.Mut(resource)
		return &r.head, &r.tail
	case QueueConverting:
		c := t.ensureContention(resource)
		return &c.convertHead, &c.convertTail
	default:
		c := t.ensureContention(resource)
		return &c.waitHead, &c.waitTail
	}
}

// enqueue puts a lock at the tail of a queue of its resource, or at the head of
// the queued requests if it may go there.
func (t *Table) enqueue(slot uint32, q Queue) {
	l := t.locks.Mut(slot)
	l.stamp = t.now.stamp
	l.changed = t.now.index
	if q != QueueGranted && l.wait != 0 {
		t.watch(slot)
	}

	if q == QueueGranted || !t.goesToHead(slot, l, q) {
		t.pushTail(slot, l, q)
		return
	}
	if head, _ := t.queueEnds(l.resource, q); *head != 0 {
		t.ensureContention(l.resource).bypasses++
	}
	t.pushHead(slot, l, q)
}

// goesToHead reports whether a request asks to be queued at the head, those that it
// would bypass have not been bypassed too often, and it waits for none of them.
func (t *Table) goesToHead(slot uint32, l *lockRecord, q Queue) bool {
	if l.flags&HeadQue == 0 || !t.mayBypass(t.ensureContention(l.resource)) {
		return false
	}
	return q == QueueWaiting || !t.behindConversion(slot)
}

func (t *Table) pushTail(slot uint32, l *lockRecord, q Queue) {
	head, tail := t.queueEnds(l.resource, q)
	l.queue = q
	l.next = 0
	l.prev = *tail
	if *tail == 0 {
		*head = slot
	} else {
		t.locks.Mut(*tail).next = slot
	}
	*tail = slot
	t.countQueued(l, +1)
	t.enterCrowd(slot, l)
}

func (t *Table) pushHead(slot uint32, l *lockRecord, q Queue) {
	head, tail := t.queueEnds(l.resource, q)
	l.queue = q
	l.next = *head
	l.prev = 0
	if *head == 0 {
		*tail = slot
	} else {
		t.locks.Mut(*head).prev = slot
	}
	*head = slot
	t.countQueued(l, +1)
	t.enterCrowd(slot, l)
}

// dequeue takes a lock out of the queue that it stands in.
func (t *Table) dequeue(slot uint32) {
	l := t.locks.Mut(slot)
	head, tail := t.queueEnds(l.resource, l.queue)
	if l.prev == 0 {
		*head = l.next
	} else {
		t.locks.Mut(l.prev).next = l.next
	}
	if l.next == 0 {
		*tail = l.prev
	} else {
		t.locks.Mut(l.next).prev = l.prev
	}
	l.next, l.prev = 0, 0
	t.countQueued(l, -1)
	t.leaveCrowd(slot, l)
	if l.queue != QueueGranted && l.wait != 0 {
		t.unwatch(slot)
	}
}

// countQueued keeps the totals of queued requests; by is +1 or -1.
func (t *Table) countQueued(l *lockRecord, by int) {
	switch l.queue {
	case QueueGranted:
		return
	case QueueConverting:
		t.converting += by
	case QueueWaiting:
		t.countWaiting(l, by)
	}

	c := t.ensureContention(l.resource)
	c.wanted[l.requested] += uint32(by)
	if l.queue == QueueConverting {
		c.convertTo[l.requested] += uint32(by)
		c.convertFrom[l.granted] += uint32(by)
	}
	if l.flags&Recovery != 0 {
		c.recovery += uint32(by)
		t.recovering += by
	}
	if l.flags&NoOrder != 0 {
		c.unordered += uint32(by)
	}
	if l.flags&NoQueue != 0 {
		c.tries += uint32(by)
	}
}
