// Package retained keeps account of retained locks: locks that stay held although the
// session that took them is gone, because its node failed, it withdrew from the lockspace,
// or its process ended and left them to the node.
//
// What one session left in one lockspace is an Entry. The entry has a set of conditions
// that must be met before its locks are released. Events add conditions and clear them,
// and an entry whose set is empty is released, in steps if it has many locks. Nothing adds a condition to it any more:
//
//	event                                      effect on the entries
//	node failed                                new entry: Fence or Operator, by policy; also Journal if it had one mounted
//	                                           all earlier entries of the node: the same condition, in place of Adoption
//	session withdrew from a mount              new entry: Journal
//	session withdrew without a journal         new entry: Drop
//	process ended and left persistent locks    new entry: Adoption
//	logout with a minimum hold                 new entry: Hold, which no other event changes
//	its minimum hold time is over or ended     clears Hold
//	machine of the node shuts down             Boot in place of Adoption
//	node logs in again without a boot          Adoption in place of Boot
//	it has booted without a shutdown           under PolicyManual, Operator in place of Adoption
//	machine of the node has booted             clears Adoption and Boot of the node's entries
//	fence of the node succeeded                clears Fence and Boot of the node's entries
//	operator acknowledged the node's failure   clears Fence, Operator and Boot of the node's entries
//	operator acknowledged an absent node       also clears Adoption and Drop
//	member of a view failed                    also View
//	others stopped for a view without it       clears View of the session's entries in the lockspace
//	lease of a lockspace ended                 clears all of the node's entries there
//	journal replayed                           clears Journal of the entries that name it
//	all journals replayed                      clears Journal and Drop in the lockspace
//	drop                                       releases what matches in entries that wait for Drop only
//
// After a time in which the servers may have lost entries of their log, a dirty journal also stands for
// locks that are not known (Entry.Lost).
//
// The table knows no locks. Locks and byte ranges point to their entry by number, and
// package lock releases them. Package journal derives from the entries which journals are
// dirty.
package retained

import (
	"iter"
	"maps"
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/slab"
)

// Condition is a set of events that an entry waits for.
type Condition uint8

// The conditions. The numbers stand in snapshots.
const (
	// Fence: the fence of the node must succeed, or, under PolicyLease, its lease must
	// end.
	Fence Condition = 1 << iota
	// Operator: an operator must acknowledge that the node is gone.
	Operator
	// Journal: the journal that the entry names must be replayed.
	Journal
	// Drop: the locks stay until a drop names them, or all journals of the lockspace are
	// replayed.
	Drop
	// Adoption: the locks stay until a process of the node adopts or purges them.
	Adoption
	// Boot: the machine has shut down while a program relied on the locks. It must have booted.
	Boot
	// View: the other members of the lockspace must have stopped for the first view without the session.
	View
	// Hold: the minimum hold time of a finished job must end. It is never combined with another condition.
	Hold

	// every has the conditions that depend on the node.
	every = Fence | Operator | Journal | Drop | Adoption | Boot | View
)

// Blocked are the conditions under which the node may still write: nothing that the entry
// protects may be touched, not even to recover it.
const Blocked = Fence | Operator | Boot

// Acknowledgeable are the conditions that an operator can clear for an absent node. The others wait for other nodes or for the time.
const Acknowledgeable = Blocked | Drop | Adoption

// Policy says what must have happened before the locks of a failed node are released.
type Policy uint8

// The policies, as in gulm.v1.Policy.
const (
	// PolicyFence: its fence must have succeeded, or an operator have acknowledged it.
	PolicyFence Policy = iota
	// PolicyManual: an operator must have acknowledged that it is gone, also after its fence
	// has succeeded.
	PolicyManual
	// PolicyLease: the lockspace's time-to-live must have passed. Nothing proves that the
	// node writes no more; applications must check tokens.
	PolicyLease

	// Policies is the number of policies.
	Policies
)

// OnFailure returns the condition that the failure of a node adds.
func (p Policy) OnFailure() Condition {
	if p == PolicyManual {
		return Operator
	}
	return Fence
}

// NoJournal is the journal of entries that name none.
const NoJournal = -1

// Entry is what one session left in one lockspace. It exists while there are locks or byte
// ranges that point to it, or while the journal that it names is dirty.
type Entry struct {
	// Number names the entry; numbers only grow.
	Number uint32
	// Lockspace is where, Policy the lockspace's.
	Lockspace uint32
	Policy    Policy
	// NodeID is the incarnation of the node that left it, Session its session.
	member.NodeID
	Session uint64
	// JID is the journal that must be replayed first, NoJournal for none. Replayer: the
	// session did not own that journal, it was replaying it.
	JID      int
	Replayer bool
	// Until is what the entry waits for.
	Until Condition
	// Successor is the only program that may adopt the locks; empty for any process of the node.
	Successor string
	// Lost: the journal may tell of locks that the servers have lost. Until it is replayed nothing is
	// granted in the lockspace, except to recover it.
	Lost bool
	// Unseen: the session left the locks as orphans, and the node daemon was not told. Never set below level 2.
	Unseen bool
	// HoldUntil is the clock of the state at which Hold ends. It is positive with Hold, and 0 without. Never set below level 3.
	HoldUntil int64
	// User is the user of the node for whom the entry counts at a limit, in a form that only package lock knows. It is empty for
	// the locks of a failed node and for those that were being released from the start. Never set below level 6.
	User string
}

// Fields lists the fields for snapshots.
func (e *Entry) Fields(c *record.Coder) {
	record.Uint(c, 1, &e.Number)
	record.Uint(c, 2, &e.Lockspace)
	record.Uint(c, 3, &e.Policy)
	record.String(c, 4, &e.Node)
	record.Uint(c, 5, &e.Incarnation)
	record.Uint(c, 6, &e.Session)
	record.Int(c, 7, &e.JID)
	record.Bool(c, 8, &e.Replayer)
	record.Uint(c, 9, &e.Until)
	record.String(c, 10, &e.Successor)
	record.Bool(c, 11, &e.Lost)
	c.Since(2)
	record.Bool(c, 12, &e.Unseen)
	c.Since(3)
	record.Int(c, 13, &e.HoldUntil)
	c.Since(6)
	record.String(c, 14, &e.User)
}

// Passable reports whether requests for the sake of a recovery are granted in spite of
// what the entry holds.
func (e *Entry) Passable() bool { return e.Until&(Blocked|Adoption|View) == 0 }

// Table has all entries. The zero value is empty. Not safe for concurrent use.
type Table struct {
	// Frozen: the servers may have forgotten who holds what. Locks are released as usual, but
	// no queued request is granted and no journal is handed out, until Thaw.
	Frozen bool
	// Barred are the lockspaces in which lost locks may wait for an operator. No lock or range gains anything there, and no journal
	// is handed out. The list is replaced, never changed, and may name lockspaces that have ended. Retry follows a removal.
	Barred []uint32

	entries  []Entry             // by number
	byNode   slab.Groups[uint32] // the numbers of all entries
	lost     int                 // entries with Lost
	last     uint32
	passable []uint32 // see TakePassable
	thawed   uint64   // see TakeThawed

	// These are nil if they are empty, as in a table from a snapshot.
	due, withJournal []uint32       // see Due and WithJournal
	inSpace          map[uint32]int // how many entries a lockspace has; never 0

	steps *int // see CountSteps
}

// Clone returns an independent copy.
func (t *Table) Clone() Table {
	return Table{
		Frozen: t.Frozen, Barred: t.Barred, entries: slices.Clone(t.entries), byNode: t.byNode.Clone(), lost: t.lost, last: t.last,
		due: slices.Clone(t.due), withJournal: slices.Clone(t.withJournal), inSpace: maps.Clone(t.inSpace),
	}
}

// Thaw ends the time in which nothing is granted. Tokens from the given one on, which is not 0,
// were never granted in entries that are lost.
func (t *Table) Thaw(token uint64) {
	if t.Frozen {
		t.thawed = token
	}
	t.Frozen = false
}

// IsBarred reports whether a lockspace is one of Barred.
func (t *Table) IsBarred(lockspace uint32) bool { return slices.Contains(t.Barred, lockspace) }

// Retry has all queued requests tried again; see TakeThawed.
func (t *Table) Retry() { t.thawed = max(t.thawed, 1) }

// SetLost says whether the dirty journals of a lockspace may tell of locks that the servers have lost.
func (t *Table) SetLost(lockspace uint32, lost bool) {
	for i := range t.All() {
		if e := &t.entries[i]; e.Lockspace == lockspace && e.Until&Journal != 0 && e.Lost != lost {
			t.setLost(e, lost)
			t.Retry()
		}
	}
}

// setLost changes Lost of an entry to the other value.
func (t *Table) setLost(e *Entry, lost bool) {
	if e.Lost = lost; lost {
		t.lost++
	} else {
		t.lost--
	}
}

// MarkUnseen sets Unseen for the orphans that a session has left. Their numbers are above before.
func (t *Table) MarkUnseen(session uint64, before uint32) {
	newer := t.After(before)
	for i := range newer {
		if e := &newer[i]; e.Session == session && e.Until&Adoption != 0 {
			e.Unseen = true
		}
	}
}

// HasLost reports whether a journal of a lockspace may tell of locks that the servers have lost.
func (t *Table) HasLost(lockspace uint32) bool {
	if t.lost == 0 { // every lock request asks
		return false
	}
	for _, number := range t.withJournal {
		if e := t.Get(number); e.Lost && e.Lockspace == lockspace {
			return true
		}
	}
	return false
}

// TakeThawed returns the token given to Thaw, or 1, if every queued request may be granted now, since the
// table was thawed, or the last lost locks are recovered. Otherwise it returns 0.
func (t *Table) TakeThawed() uint64 {
	token := t.thawed
	t.thawed = 0
	return token
}

// All returns the entries by number, for reading only, until the next change.
func (t *Table) All() []Entry {
	t.step(len(t.entries))
	return t.entries
}

// Of is All for the entries of one node.
func (t *Table) Of(node string) iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		for _, number := range t.byNode.Of(node) {
			if !yield(t.Get(number)) {
				return
			}
		}
	}
}

// Awaits reports whether an entry of a node waits for at least one of some conditions.
func (t *Table) Awaits(node string, conditions Condition) bool {
	return slices.ContainsFunc(t.byNode.Of(node), func(number uint32) bool { return t.Get(number).Until&conditions != 0 })
}

// Last returns the highest number given out.
func (t *Table) Last() uint32 { return t.last }

// find is a binary search by hand: requests come here for each lock that is in their way, and the library's search
// copies an entry at every step.
func (t *Table) find(number uint32) (int, bool) {
	low, high := 0, len(t.entries)
	for low < high {
		if mid := (low + high) / 2; t.entries[mid].Number < number {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, low < len(t.entries) && t.entries[low].Number == number
}

// Get returns an entry for reading, nil if there is none of that number.
func (t *Table) Get(number uint32) *Entry {
	t.step(1)
	if i, ok := t.find(number); ok {
		return &t.entries[i]
	}
	return nil
}

// Add adds an entry and returns the number that it gets.
func (t *Table) Add(e Entry) uint32 {
	t.last++
	e.Number = t.last
	t.entries = append(t.entries, e)
	t.index(&e)
	return e.Number
}

// Fail makes all entries of a failed node wait for its fence or an operator, too: a session
// that withdrew had promised to write no more, which is in doubt now. Orphans cannot be adopted
// any more; they wait for the replay of the journal that the node had in their lockspace, which
// journalOf returns, NoJournal for none.
func (t *Table) Fail(node string, journalOf func(lockspace uint32) int) {
	for i := range t.All() {
		e := &t.entries[i]
		if e.Node != node || e.Until == 0 || e.Until == Hold {
			continue
		}

		if e.Until&Adoption != 0 {
			e.Until &^= Adoption
			if jid := journalOf(e.Lockspace); jid != NoJournal {
				e.JID = jid
				t.withJournal = with(t.withJournal, e.Number)
				e.Until |= Journal
			}
		}
		e.Until |= e.Policy.OnFailure()
	}
}

// FenceSucceeded is for a node whose fence has succeeded.
func (t *Table) FenceSucceeded(node string) {
	t.clear(Fence|Boot, func(e *Entry) bool { return e.Node == node })
}

// AwaitView is for a session that failed while it was a member of a lockspace with views.
func (t *Table) AwaitView(lockspace uint32, session uint64) {
	for i := range t.All() {
		if e := &t.entries[i]; e.Lockspace == lockspace && e.Session == session && e.Until != 0 {
			e.Until |= View
		}
	}
}

// ViewChanged is for such a session, when the other members have stopped.
func (t *Table) ViewChanged(lockspace uint32, session uint64) {
	t.clear(View, func(e *Entry) bool { return e.Lockspace == lockspace && e.Session == session })
}

// MayHaveCrashed precedes Rebooted. A machine that has booted without announcing its shutdown may have failed, so its orphans
// under PolicyManual wait for the operator.
func (t *Table) MayHaveCrashed(node string) {
	for e := range t.Of(node) {
		if e.Until == Adoption && e.Policy == PolicyManual {
			e.Until = Operator
		}
	}
}

// Rebooted is for a node whose machine has booted since it logged out: no process of it is left that
// relies on the locks that were kept for others.
func (t *Table) Rebooted(node string) {
	t.clear(Adoption|Boot, func(e *Entry) bool { return e.Node == node })
}

// MayHaveRebooted is Rebooted for a machine whose earlier boot may still run. What that has left stays, unless it had shut down or it is
// under a lease.
func (t *Table) MayHaveRebooted(node string) {
	t.clear(Adoption|Boot, func(e *Entry) bool { return e.Node == node && (e.Until&Boot != 0 || e.Policy == PolicyLease) })
}

// ShutDown is for a node whose machine shuts down: no process of it adopts anything any more.
func (t *Table) ShutDown(node string) {
	for i := range t.All() {
		if e := &t.entries[i]; e.Node == node && e.Until&Adoption != 0 {
			e.Until = e.Until&^Adoption | Boot
		}
	}
}

// NotShutDown is for a node that has logged in again without a boot: its processes may adopt locks again.
func (t *Table) NotShutDown(node string) {
	for i := range t.All() {
		if e := &t.entries[i]; e.Node == node && e.Until == Boot {
			e.Until = Adoption
		}
	}
}

// Acknowledged is for a node of which an operator has acknowledged that it is gone.
func (t *Table) Acknowledged(node string) {
	t.clear(Blocked, func(e *Entry) bool { return e.Node == node })
}

// Gone is Acknowledged for a node that is absent, so that none of its processes will adopt anything.
func (t *Table) Gone(node string) {
	t.clear(Acknowledgeable, func(e *Entry) bool { return e.Node == node })
}

// LeaseEnded is for a failed node whose lease in a lockspace has ended.
func (t *Table) LeaseEnded(node string, lockspace uint32) {
	t.clear(every, func(e *Entry) bool { return e.Node == node && e.Lockspace == lockspace })
}

// EndHolds ends the minimum holds that match.
func (t *Table) EndHolds(match func(*Entry) bool) {
	for i := range t.All() {
		if e := &t.entries[i]; e.Until == Hold && match(e) {
			e.Until, e.HoldUntil = 0, 0
			t.due = with(t.due, e.Number)
		}
	}
}

// JournalReplayed is for a journal that was replayed.
func (t *Table) JournalReplayed(lockspace uint32, jid int) {
	t.clear(Journal, func(e *Entry) bool { return e.Lockspace == lockspace && e.JID == jid })
}

// AllReplayed is for a lockspace whose first mounter has replayed all journals.
func (t *Table) AllReplayed(lockspace uint32) {
	t.clear(Journal|Drop, func(e *Entry) bool { return e.Lockspace == lockspace })
}

// GiveUp is for the entries that a purge or a drop releases as a whole.
func (t *Table) GiveUp(match func(*Entry) bool) { t.clear(Adoption|Drop, match) }

// clear clears conditions of the entries that match.
func (t *Table) clear(conditions Condition, match func(*Entry) bool) {
	for i := range t.All() {
		e := &t.entries[i]
		if !match(e) {
			continue
		}

		blocked := !e.Passable()
		e.Until &^= conditions
		if e.Until == 0 {
			t.due = with(t.due, e.Number)
		}
		if e.Lost && e.Until&Journal == 0 {
			t.setLost(e, false)
			t.Retry()
		}
		if blocked && e.Passable() {
			t.passable = append(t.passable, e.Number)
		}
	}
}

// TakePassable returns the entries that became passable since it was last called, so that
// only their locks are looked at for requests that may be granted now.
func (t *Table) TakePassable() []uint32 {
	passable := t.passable
	t.passable = nil
	return passable
}
