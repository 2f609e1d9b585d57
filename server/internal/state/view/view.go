package view

import (
	"cmp"
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// Phase says how far the members have come with a view. The numbers stand in snapshots.
type Phase uint8

// The phases, as in gulm.v1.ViewPhase.
const (
	Stopping Phase = iota + 1
	Listing
	Starting
	Ready
	// Left is only in events: the session is no member any more.
	Left
)

// Standing says what a member does. The numbers stand in snapshots.
type Standing uint8

// The standings, as in gulm.v1.ViewStanding.
const (
	// Present members are in the list, and confirm each phase.
	Present Standing = iota
	// Joining: it is in the next list.
	Joining
	// Leaving: it is not in the next list.
	Leaving
	// Withdrawing: it is not in the next list, and the others must recover what it leaves.
	Withdrawing
	// Expired: its node has failed and is not fenced yet.
	Expired
	// Fenced: its node has failed, and the fence has succeeded.
	Fenced
)

// Member is one member of a lockspace. Two records are the same member only if Number, Incarnation and
// Joined are the same.
type Member struct {
	member.NodeID
	Session uint64
	// Number is that of the node.
	Number uint32
	// Joined is the view in which it became a member, 0 while it is joining.
	Joined uint64
	// Journal is one more than the number of the journal that the member has told, 0 for none. It is sent as it is, and
	// read with gulmv1.ViewMember.JournalNumber.
	Journal  uint32
	Standing Standing
	// Confirmed: it has done what the phase asks for.
	Confirmed bool
}

// Fields lists the member.
func (m *Member) Fields(c *record.Coder) {
	record.Nested(c, 1, &m.NodeID)
	record.Uint(c, 2, &m.Session)
	record.Uint(c, 3, &m.Number)
	record.Uint(c, 4, &m.Joined)
	record.Uint(c, 5, &m.Journal)
	record.Uint(c, 6, &m.Standing)
	record.Bool(c, 7, &m.Confirmed)
}

// listed reports whether the member has been in a list that the others know.
func (m *Member) listed() bool { return m.Joined > 0 }

// Awaited reports whether the present phase waits for the member.
func (m *Member) Awaited() bool {
	return m.Standing == Expired || m.Standing == Present && !m.Confirmed
}

// View is the newest view of a lockspace.
type View struct {
	Lockspace uint32
	// Number counts the views of the lockspace, from 1.
	Number uint64
	Phase  Phase
	// Changed is the log index at which the phase began, Since the clock then.
	Changed uint64
	Since   int64
	// Members are sorted by Number. Outside Stopping all are Present, except those that wait for the end of a start.
	Members []Member
	// Gone are former members that have failed or withdrawn, until a view is ready.
	Gone []Member
}

// Fields lists the view.
func (v *View) Fields(c *record.Coder) {
	record.Uint(c, 1, &v.Lockspace)
	record.Uint(c, 2, &v.Number)
	record.Uint(c, 3, &v.Phase)
	record.Uint(c, 4, &v.Changed)
	record.Int(c, 5, &v.Since)
	record.List(c, 6, &v.Members)
	record.List(c, 7, &v.Gone)
}

// clone returns an independent copy.
func (v *View) clone() View {
	c := *v
	c.Members, c.Gone = slices.Clone(v.Members), slices.Clone(v.Gone)
	return c
}

// Member returns the member with a session, nil if there is none.
func (v *View) Member(session uint64) *Member {
	if i := slices.IndexFunc(v.Members, func(m Member) bool { return m.Session == session }); i >= 0 {
		return &v.Members[i]
	}
	return nil
}

// Awaited returns for how many members the phase waits.
func (v *View) Awaited() int {
	n := 0
	for i := range v.Members {
		if v.Members[i].Awaited() {
			n++
		}
	}
	return n
}

// Event tells a session of a phase.
type Event struct {
	Session   uint64
	Lockspace uint32
	// Number is that of the view.
	Number        uint64
	Phase         Phase
	Members, Gone []Member
}

// event returns the event of the present phase for a session.
func (v *View) event(session uint64) Event {
	members := slices.Clone(v.Members)
	if v.Phase != Stopping { // the receiver starts with all that it is told of
		members = slices.DeleteFunc(members, func(m Member) bool { return !m.listed() })
	}
	return Event{session, v.Lockspace, v.Number, v.Phase, members, slices.Clone(v.Gone)}
}

// leftEvent tells a session that it is no member any more.
func (v *View) leftEvent(session uint64) Event {
	return Event{Session: session, Lockspace: v.Lockspace, Number: v.Number, Phase: Left}
}

// Table has the views of all lockspaces that have some. The zero value is empty. Not safe for concurrent
// use.
type Table struct {
	// Frozen: the servers may have forgotten members. No phase ends until Thaw.
	Frozen bool

	views  []View // by lockspace
	level  uint32
	index  uint64
	stamp  int64
	events []Event
	former []Former
}

// Former is a session that failed while it was a member, and without which all others have stopped.
type Former struct {
	Lockspace uint32
	Session   uint64
}

// Clone returns an independent copy.
func (t *Table) Clone() Table {
	c := Table{Frozen: t.Frozen, views: slices.Clone(t.views)}
	for i := range c.views {
		c.views[i] = t.views[i].clone()
	}
	return c
}

// Begin sets the log index and the stamp of the next changes.
func (t *Table) Begin(index uint64, stamp int64) { t.index, t.stamp = index, stamp }

// TakeEvents returns the events since it was last called, in order.
func (t *Table) TakeEvents() []Event {
	events := t.events
	t.events = nil
	return events
}

// PendingEvents returns how many events TakeEvents would return.
func (t *Table) PendingEvents() int { return len(t.events) }

// TakeFormer returns the members without which all others have stopped since it was last called.
func (t *Table) TakeFormer() []Former {
	former := t.former
	t.former = nil
	return former
}

// All returns all views by lockspace, for reading only, until the next change.
func (t *Table) All() []View { return t.views }

// View returns the view of a lockspace for reading only, nil if it has none.
func (t *Table) View(lockspace uint32) *View {
	if i, ok := t.find(lockspace); ok {
		return &t.views[i]
	}
	return nil
}

// IsMember reports whether a session is a member of any lockspace.
func (t *Table) IsMember(session uint64) bool {
	return slices.ContainsFunc(t.views, func(v View) bool { return v.Member(session) != nil })
}

// Changed returns the events for a session whose views have changed after a log index.
func (t *Table) Changed(session, seen uint64) []Event {
	var events []Event
	for i := range t.views {
		v := &t.views[i]
		if m := v.Member(session); m != nil && v.Changed > seen && v.TakesPart(m) {
			events = append(events, v.event(session))
		}
	}
	return events
}

func (t *Table) find(lockspace uint32) (int, bool) {
	return slices.BinarySearchFunc(t.views, lockspace, func(v View, n uint32) int { return cmp.Compare(v.Lockspace, n) })
}

// Enter makes a session a member of a lockspace. Repeated it tells the present phase again. Refused with
// InUse if another session of the node is a member, or one was and is among the gone: no view replaces a node by itself,
// which the kernel's DLM cannot do in one step.
func (t *Table) Enter(lockspace uint32, m Member) reason.Reason {
	at, known := t.find(lockspace)
	if !known {
		t.views = slices.Insert(t.views, at, View{Lockspace: lockspace, Phase: Ready})
	}
	v := &t.views[at]
	i, found := slices.BinarySearchFunc(v.Members, m.Number, func(m Member, n uint32) int { return cmp.Compare(m.Number, n) })
	switch {
	case found && v.Members[i].Session != m.Session:
		return reason.InUse
	case found:
		if v.TakesPart(&v.Members[i]) {
			t.events = append(t.events, v.event(m.Session))
		}
		return reason.None
	case slices.ContainsFunc(v.Gone, func(gone Member) bool { return gone.Number == m.Number }):
		return reason.InUse
	}

	m.Standing, m.Joined, m.Journal, m.Confirmed = Joining, 0, 0, false
	v.Members = slices.Insert(v.Members, i, m)
	t.changeAfterStart(v, &m)
	return reason.None
}

// Renew lets all members stop and start as for a change.
func (t *Table) Renew(lockspace uint32) {
	if v := t.View(lockspace); v != nil {
		t.change(v)
	}
}

// Confirm notes that a member has done what a phase of a view asks for. It has no effect for any but the
// present ones. journal is as Member.Journal. Refused with NoLockspace if the session is no member.
func (t *Table) Confirm(lockspace uint32, session, number uint64, phase Phase, journal uint32) reason.Reason {
	v := t.View(lockspace)
	if v == nil || v.Member(session) == nil {
		return reason.NoLockspace
	}
	m := v.Member(session)
	m.Journal = journal
	if m.Standing == Present && v.Number == number && v.Phase == phase {
		m.Confirmed = true
		t.advance(v)
	}
	return reason.None
}

// Leave ends a membership as soon as all others have stopped. If the member withdraws, these have to
// recover what it leaves. Refused with NoLockspace if the session is no member.
func (t *Table) Leave(lockspace uint32, session uint64, withdraws bool) reason.Reason {
	v := t.View(lockspace)
	if v == nil || v.Member(session) == nil {
		return reason.NoLockspace
	}
	t.leave(v, v.Member(session), withdraws)
	return reason.None
}

func (t *Table) leave(v *View, m *Member, withdraws bool) {
	switch {
	case v.isWaiting(m) && !m.listed():
		t.dropJoiner(v, m.Session)
	case v.isWaiting(m) && withdraws: // the others cannot count on it for the rest of the start
		t.change(v)
	case m.Standing != Present && m.Standing != Joining: // it leaves already
	default:
		m.Standing = Leaving
		if withdraws && m.listed() {
			m.Standing = Withdrawing
		}
		t.changeAfterStart(v, m)
	}
}

// End is for a session that has ended without leaving: the others have to recover what it left.
func (t *Table) End(session uint64) {
	for _, lockspace := range t.lockspacesOf(func(m *Member) bool { return m.Session == session }) {
		v := t.View(lockspace)
		t.leave(v, v.Member(session), true)
	}
}

// Fail is for an incarnation of a node that was expired.
func (t *Table) Fail(id member.NodeID) { t.setFailed(id, Expired) }

// FenceSucceeded is for a failed incarnation of a node that writes no more.
func (t *Table) FenceSucceeded(id member.NodeID) { t.setFailed(id, Fenced) }

func (t *Table) setFailed(id member.NodeID, as Standing) {
	for _, lockspace := range t.lockspacesOf(func(m *Member) bool { return m.NodeID == id }) {
		v := t.View(lockspace)
		for i := range v.Members {
			switch m := &v.Members[i]; {
			case m.NodeID != id:
			case m.listed():
				m.Standing = as
			default:
				m.Standing = Fenced // no other member knows it, so none waits for its fence
			}
		}
		t.change(v)
	}
}

// lockspacesOf returns the lockspaces with a member that matches.
func (t *Table) lockspacesOf(match func(*Member) bool) []uint32 {
	var lockspaces []uint32
	for i := range t.views {
		members := t.views[i].Members
		for j := range members {
			if match(&members[j]) {
				lockspaces = append(lockspaces, t.views[i].Lockspace)
				break
			}
		}
	}
	return lockspaces
}

// Thaw ends the time in which no phase ends.
func (t *Table) Thaw() {
	t.Frozen = false
	for i := len(t.views) - 1; i >= 0; i-- { // some may go
		t.advance(&t.views[i])
	}
}
