package lock

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"lock_gulmd/proto/names"
)

// The locks of sessions are counted by node and by lockspace, so that no request or query walks them. Snapshots do not have the counts.

// nodeRecord is a node with at least one session.
type nodeRecord struct {
	sessions []Session // ascending
	locks    int       // of these, in all queues
}

// spaceLocks is how many locks a session has in a lockspace.
type spaceLocks struct {
	lockspace uint32
	locks     int32
	waiting   int32 // the part of locks that is in the waiting queue
}

func (t *Table) enterNode(name string, s Session) *nodeRecord {
	if t.nodes == nil {
		t.nodes = map[string]*nodeRecord{}
	}
	n := t.nodes[name]
	if n == nil {
		n = &nodeRecord{}
		t.nodes[name] = n
	}
	at, _ := slices.BinarySearch(n.sessions, s)
	n.sessions = slices.Insert(n.sessions, at, s)
	return n
}

// leaveNode is for a session that has no locks left.
func (t *Table) leaveNode(o *session) {
	at, _ := slices.BinarySearch(o.node.sessions, o.number)
	if o.node.sessions = slices.Delete(o.node.sessions, at, at+1); len(o.node.sessions) == 0 {
		delete(t.nodes, o.id.Node)
	}
}

func (t *Table) sessionsOf(node string) []Session {
	if n := t.nodes[node]; n != nil {
		return n.sessions
	}
	return nil
}

// findSpace returns the place of a lockspace in bySpace, -1 if the session has no locks there.
func (o *session) findSpace(lockspace uint32) int {
	return slices.IndexFunc(o.bySpace, func(c spaceLocks) bool { return c.lockspace == lockspace })
}

// countLock counts a lock of a session in, with 1, or out, with -1.
func (t *Table) countLock(o *session, lockspace uint32, by int) {
	if o.node.locks == 0 || o.node.locks+by == 0 {
		t.nodesWithLocks += by
	}
	o.node.locks += by
	t.accounts.locks += by
	o.count(by)
	if by < 0 && o.overdraft > 0 { // the first range of a file takes the place of its delegation
		t.overdraw(o, by)
	}

	if at := o.findSpace(lockspace); at < 0 {
		o.bySpace = append(o.bySpace, spaceLocks{lockspace: lockspace, locks: 1})
	} else if o.bySpace[at].locks += int32(by); o.bySpace[at].locks == 0 {
		last := len(o.bySpace) - 1
		o.bySpace[at] = o.bySpace[last]
		o.bySpace = o.bySpace[:last]
	}
}

// checkCounts counts everything again.
func (t *Table) checkCounts() error {
	var again Table
	for i := range t.sessions {
		o := &t.sessions[i]
		counted := session{node: again.enterNode(o.id.Node, o.number), account: &account{}}
		for slot := o.locks.head; slot != 0; slot = t.locks.Get(slot).after {
			r := t.resources.Get(t.locks.Get(slot).resource)
			again.countLock(&counted, r.lockspace, 1)
			if t.locks.Get(slot).queue != QueueWaiting {
				continue
			}
			counted.bySpace[counted.findSpace(r.lockspace)].waiting++
			if names.IsFurtherSlot(t.nameOf(r)) {
				again.slotWaits++
			}
		}
		isMissing := func(c spaceLocks) bool { return !slices.Contains(o.bySpace, c) }
		if len(o.bySpace) != len(counted.bySpace) || slices.ContainsFunc(counted.bySpace, isMissing) {
			return fmt.Errorf("session %d counts the locks %v by lockspace, and has %v", o.number, o.bySpace, counted.bySpace)
		}
	}
	if t.slotWaits != again.slotWaits {
		return fmt.Errorf("%d requests wait for further slots, %d are counted", again.slotWaits, t.slotWaits)
	}
	same := func(a, b *nodeRecord) bool { return a.locks == b.locks && slices.Equal(a.sessions, b.sessions) }
	for _, name := range slices.Sorted(maps.Keys(t.nodes)) {
		if n := again.nodes[name]; n == nil || !same(n, t.nodes[name]) {
			return fmt.Errorf("node %q is counted as %+v, and is %+v", name, t.nodes[name], n)
		}
	}
	if t.nodes != nil && t.nodesWithLocks != again.nodesWithLocks {
		return fmt.Errorf("%d nodes have locks, %d are counted", again.nodesWithLocks, t.nodesWithLocks)
	}
	return errors.Join(t.checkAccounts(), t.checkOverdrafts(), t.checkLeftovers())
}
