package lock

import (
	"fmt"
	"maps"
	"slices"
)

// What sessions hold is counted by user, so that a limit finds out in constant time whom it must refuse. Snapshots do not have the counts.

// UserKind says what kind of user a session has.
type UserKind uint8

// The kinds.
const (
	// UserDirect is for the applications of a node that log in without its node daemon. They count as one user.
	UserDirect UserKind = iota
	UserOrdinary
	UserRoot
	// UserDaemon is the node daemon, whose session has the locks of the kernel's file systems.
	UserDaemon
	UserServer
)

// User names a user of one node.
type User struct {
	Kind UserKind
	Name string
	// Lockspaces tells apart the users of the same name who are confined to different lockspaces.
	Lockspaces string
}

type accountKey struct {
	node string
	User
}

// account is a user with at least one session.
type account struct {
	accountKey
	sessions int
	// processes counts them by the name of their process. No count is 0.
	processes map[string]int
	// records is the sum of session.records.
	records int
	// overdraft is the sum of session.overdraft.
	overdraft int
	// spaces has how many of the sessions have joined each lockspace. No count is 0.
	spaces map[uint32]int
}

// accounts has all users. A clone of the table has none.
type accounts struct {
	byUser map[accountKey]*account
	// daemons is the number of nodes that have an account of UserDaemon.
	daemons int
	// locks and spaces are how many locks belong to a session, and how many lockspaces have a member.
	locks, spaces int
}

// open counts a session in.
func (all *accounts) open(key accountKey, process string) *account {
	if all.byUser == nil {
		all.byUser = map[accountKey]*account{}
	}
	a := all.byUser[key]
	if a == nil {
		a = &account{accountKey: key, processes: map[string]int{}, spaces: map[uint32]int{}}
		all.byUser[key] = a
		if key.Kind == UserDaemon {
			all.daemons++
		}
	}
	a.sessions++
	a.processes[process]++
	return a
}

// close counts out a session that has nothing left.
func (all *accounts) close(a *account, process string) {
	a.sessions--
	a.processes[process]--
	if a.processes[process] == 0 {
		delete(a.processes, process)
	}
	if a.sessions > 0 {
		return
	}
	delete(all.byUser, a.accountKey)
	if a.Kind == UserDaemon {
		all.daemons--
	}
}

// count adds to the records of a session.
func (o *session) count(by int) {
	o.records += by
	o.account.records += by
}

// countMember counts a session that has joined a lockspace, with 1, or has left it, with -1.
func (o *session) countMember(lockspace uint32, by int) {
	o.spaces += by
	o.account.spaces[lockspace] += by
	if o.account.spaces[lockspace] == 0 {
		delete(o.account.spaces, lockspace)
	}
}

// rangeCounter is a table as a byterange.Counter.
type rangeCounter Table

// Count implements byterange.Counter.
func (c *rangeCounter) Count(session uint64, by int) {
	t := (*Table)(c)
	o := t.session(Session(session))
	t.noteDebtor(o)
	o.ranges += by
	o.count(by)
}

// checkAccounts counts everything again.
func (t *Table) checkAccounts() error {
	if t.accounts.byUser == nil {
		return nil
	}
	again := Table{sessions: slices.Clone(t.sessions)}
	for i := range again.sessions {
		o := &again.sessions[i]
		o.account, o.records, o.spaces, o.ranges = again.accounts.open(o.account.accountKey, o.process), 0, 0, 0
		o.account.overdraft += o.overdraft
		o.count(o.locks.count + o.unacknowledged.Count())
		again.accounts.locks += o.locks.count
	}
	for f := range t.ranges.Walk() {
		f.Count((*rangeCounter)(&again))
	}
	for i := range t.spaces {
		again.countMembers(&t.spaces[i].SpaceState)
	}

	for i := range t.sessions {
		got, want := &t.sessions[i], &again.sessions[i]
		if got.records != want.records || got.ranges != want.ranges || got.spaces != want.spaces {
			return fmt.Errorf("session %d counts %d records and %d lockspaces, and has %d and %d", got.number, got.records, got.spaces, want.records, want.spaces)
		}
		if a, b := got.account, want.account; a.sessions != b.sessions || !maps.Equal(a.processes, b.processes) || a.records != b.records ||
			a.overdraft != b.overdraft || !maps.Equal(a.spaces, b.spaces) {
			return fmt.Errorf("a user is counted as %+v, and is %+v", *a, *b)
		}
	}
	totals := func(all *accounts) [4]int { return [...]int{len(all.byUser), all.daemons, all.locks, all.spaces} }
	if got, want := totals(&t.accounts), totals(&again.accounts); got != want {
		return fmt.Errorf("users, node daemons, their locks and their lockspaces are counted as %v, and are %v", got, want)
	}
	return nil
}

// countMembers counts the members of a lockspace in.
func (t *Table) countMembers(sp *SpaceState) {
	for _, s := range sp.Members {
		t.session(s).countMember(sp.Number, 1)
	}
	t.accounts.spaces += min(1, len(sp.Members))
}
