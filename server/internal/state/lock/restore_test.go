package lock

import (
	"bytes"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// snapshotted returns a table in which, on r, sessions 2 and 3 hold, 1 converts and 4 waits; on s
// there are an orphan of session 5 and a value block; request 7 of 4 was denied; and 2 has a range.
func snapshotted(t *testing.T) *Table {
	t.Helper()
	table := opened(t, 5)
	for s, mode := range []Mode{PR, PR, PR, CW} {
		lockIn(table, Session(s+1), mode)
	}
	convert(table, 1, EX, 0)
	table.Lock(4, LockRequest{ID: 7, Lockspace: 1, Name: []byte("r"), Mode: EX})
	table.Deny(Denial{Session: 4, ID: 7, Reason: reason.Deadlock})
	table.Lock(5, LockRequest{ID: 1, Lockspace: 1, Name: []byte("s"), Mode: EX})
	table.Convert(5, ConvertRequest{ID: 1, Mode: PR, Flags: ValBlk | Persistent, Value: []byte("v")})
	table.Close(5)
	table.Join(1, JoinRequest{Name: []byte("home")})
	table.RangeLock(2, RangeRequest{ID: 5, Lockspace: 1, Name: []byte("f"), Span: byterange.Span{End: 9}})
	if err := deepCheck(table); err != nil {
		t.Fatal(err)
	}
	return table
}

// ofLock changes one lock on r, in the order of the queues: 2 and 3 hold, 1 converts, 4 waits.
func ofLock(n int, change func(*LockState)) func(*snapshot) {
	return func(s *snapshot) { change(&s.resources[0].Locks[n]) }
}

// impossible are snapshots of snapshotted with one thing changed, and what the error names.
var impossible = []struct {
	name, want string
	change     func(*snapshot)
}{
	{"two exclusive holders", `resource "r"`, ofLock(1, func(l *LockState) { l.Granted, l.Requested = EX, EX })},
	{"a waiting lock that holds", "lock 1 of session 4", ofLock(3, func(l *LockState) { l.Granted = PR })},
	{"a granted lock that wants more", "lock 1 of session 2", ofLock(0, func(l *LockState) { l.Requested = EX })},
	{"a queue that should have gone on", `resource "r"`, func(s *snapshot) { s.resources[0].Locks = s.resources[0].Locks[3:] }},
	{"queues out of order", "out of order", func(s *snapshot) {
		l := s.resources[0].Locks
		l[0], l[3] = l[3], l[0]
	}},
	{"an unknown queue", "lock 1 of session 4", ofLock(3, func(l *LockState) { l.Queue = 3 })},
	{"an unknown mode", "lock 1 of session 4", ofLock(3, func(l *LockState) { l.Requested = modes })},
	{"an unknown flag", "flags", ofLock(3, func(l *LockState) { l.Flags = 1 << 31 })},
	{"an unknown status", "status", ofLock(0, func(l *LockState) { l.Status = ValNotValid })},
	{"an unknown reason", "reason 255", ofLock(0, func(l *LockState) { l.Denied = 255 })},
	{"an unknown callback", "callbacks", ofLock(0, func(l *LockState) { l.Blocking = 1 << modes })},
	{"a lock without ID", "no ID", ofLock(3, func(l *LockState) { l.ID = 0 })},
	{"a lock of no session", "no member", ofLock(3, func(l *LockState) { l.Session = 99 })},
	{"a lock of a denied request", "ended and exists", ofLock(3, func(l *LockState) { l.ID = 7 })},
	{"a lock twice", "exists twice", ofLock(3, func(l *LockState) { l.Session = 2 })},
	{"a waiting lock with a token", "token 1", ofLock(3, func(l *LockState) { l.Token = 1 })},
	{"a waiting lock with a callback", "it waits", ofLock(3, func(l *LockState) { l.Blocking = 1 << EX })},
	{"a granted lock without a token", "token 0", ofLock(0, func(l *LockState) { l.Token = 0 })},
	{"a converting lock without a token", "without a token", ofLock(2, func(l *LockState) { l.Token = 0 })},
	{"a token from the future", "token 99", ofLock(0, func(l *LockState) { l.Token = 99 })},
	{"a lock without order", "order 0", ofLock(0, func(l *LockState) { l.Order = 0 })},
	{"an order from the future", "order 99", ofLock(0, func(l *LockState) { l.Order = 99 })},
	{"one order twice", "two locks have order", ofLock(0, func(l *LockState) { l.Order = 3 })},
	{"a wait of a granted lock", "waits since", ofLock(0, func(l *LockState) { l.Since = 1 })},
	{"a timeout without its flag", "timeout", ofLock(3, func(l *LockState) { l.Timeout, l.Since = 5, 1 })},
	{"a retained lock of no entry", "entry 9", ofLock(0, func(l *LockState) { l.Entry, l.Blocking = 9, 0 })},
	{"a retained lock of another session", "another's", ofLock(0, func(l *LockState) { l.Entry, l.Blocking = 1, 0 })},
	{"a retained lock that waits", "retained and", func(s *snapshot) {
		l := &s.resources[1].Locks[0]
		l.Queue, l.Requested, l.Granted, l.Token = QueueWaiting, EX, NL, 0
	}},
	{"an entry that holds nothing", "entry 1 holds nothing", func(s *snapshot) { s.resources = s.resources[:1] }},
	{"an entry of another policy", "entry 1", func(s *snapshot) { s.spaces[0].Policy = retained.PolicyManual }},

	{"a resource twice", "resource exists twice", func(s *snapshot) { s.resources = append(s.resources, s.resources[0]) }},
	{"a resource without locks", `"x" is empty`, func(s *snapshot) {
		s.resources = append(s.resources, ResourceState{Lockspace: 1, Name: []byte("x")})
	}},
	{"a resource without a name", `resource ""`, func(s *snapshot) { s.resources[0].Name = nil }},
	{"a name that is too long", "possible name", func(s *snapshot) { s.resources[0].Name = bytes.Repeat([]byte("n"), MaxName+1) }},
	{"a resource in no lockspace", "lockspace 3", func(s *snapshot) { s.resources[0].Lockspace = 3 }},
	{"a value of another length", "value block of 31", func(s *snapshot) { s.resources[1].Value = s.resources[1].Value[1:] }},
	{"a version of no value", "version 1", func(s *snapshot) { s.resources[1].Value = nil }},
	{"bypassed, but none waits", "bypassed", func(s *snapshot) { s.resources[1].Bypasses = 1 }},

	{"an empty lockspace", `"home" is empty`, func(s *snapshot) { s.spaces[1].Members = nil }},
	{"a lockspace from the future", "number 3", func(s *snapshot) { s.spaces[1].Number = 3 }},
	{"a lockspace twice", "taken", func(s *snapshot) { s.spaces[1].Number = 1 }},
	{"a member twice", "members", func(s *snapshot) { s.spaces[1].Members = []Session{1, 1} }},
	{"a member that is no session", "members", func(s *snapshot) { delete(s.sessions, 1) }},
	{"a holder that is no member", "no member", func(s *snapshot) { s.spaces[0].Members = s.spaces[0].Members[1:] }},
	{"a lease without its policy", "lease of 5", func(s *snapshot) { s.spaces[1].Lease = 5 }},

	{"an ended request without ID", "ended request 0", func(s *snapshot) { s.ended[0].ID = 0 }},
	{"an ended request of no session", "session 99", func(s *snapshot) { s.ended[0].Session = 99 }},
	{"an ended request without a reason", "granted NL", func(s *snapshot) { s.ended[0].Reason = reason.None }},
	{"an unknown reason of a denial", "reason 255", func(s *snapshot) { s.ended[0].Reason = 255 }},
	{"a request that ended twice", "ended twice", func(s *snapshot) { s.ended = append(s.ended, s.ended[0]) }},
	{"a range of the future", "byte ranges", func(s *snapshot) { s.files[0].Ranges[0].Token = 99 }},
}

// TestRestore_refusesImpossible: the error says which record cannot be.
func TestRestore_refusesImpossible(t *testing.T) {
	for _, c := range impossible {
		s := snapshotOf(snapshotted(t))
		c.change(&s)
		if _, err := s.restore(Limits{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want an error with %q", c.name, err, c.want)
		}
	}
}

// TestCheck_notices plants one fault each, such as no snapshot can have.
func TestCheck_notices(t *testing.T) {
	for _, c := range []struct {
		name, want string
		plant      func(*Table, *resourceRecord, *contentionRecord)
	}{
		{"a lock in another session's list", "session 1", func(t *Table, _ *resourceRecord, _ *contentionRecord) {
			t.sessions[0].locks.head = t.sessions[1].locks.head
		}},
		{"a session that counts wrongly", "session 1", func(t *Table, _ *resourceRecord, _ *contentionRecord) { t.sessions[0].locks.count++ }},
		{"a lock in no queue", "counts its modes", func(_ *Table, r *resourceRecord, _ *contentionRecord) { r.head = 0 }},
		{"modes counted wrongly", "counts its modes", func(_ *Table, r *resourceRecord, _ *contentionRecord) { r.shared[PR-CR]++ }},
		{"incompatible holders that are not", "counts its modes", func(_ *Table, r *resourceRecord, _ *contentionRecord) { r.strong |= incompatible }},
		{"a forgotten queue", `resource "r"`, func(_ *Table, r *resourceRecord, _ *contentionRecord) { r.contention = 0 }},
		{"ended requests counted wrongly", "ended requests", func(t *Table, _ *resourceRecord, _ *contentionRecord) { t.unacknowledged++ }},
		{"a lock too many", "locks exist", func(t *Table, _ *resourceRecord, _ *contentionRecord) { t.locks.Alloc() }},
		{"an empty lockspace", "is empty", func(t *Table, _ *resourceRecord, _ *contentionRecord) {
			t.spaces = append(t.spaces, space{SpaceState: SpaceState{Number: 3}})
		}},
		{"an entry without locks", "holds nothing", func(t *Table, _ *resourceRecord, _ *contentionRecord) {
			t.retained.Add(retained.Entry{Lockspace: 1, NodeID: member.NodeID{Node: "1", Incarnation: 1}, Session: 1, Until: retained.Fence})
		}},

		// Only deepCheck looks for these.
		{"wanted modes counted wrongly", "queues wrongly", func(_ *Table, _ *resourceRecord, q *contentionRecord) { q.wanted[CW]++ }},
		{"conversions counted wrongly", "queues wrongly", func(_ *Table, _ *resourceRecord, q *contentionRecord) { q.convertTo[CW]++ }},
		{"a holder that was not asked", "was not", func(t *Table, r *resourceRecord, _ *contentionRecord) { t.locks.Mut(r.head).blocking = 0 }},
		{"a leaked value block", "records are counted", func(t *Table, _ *resourceRecord, _ *contentionRecord) { t.values.Alloc() }},
	} {
		table := snapshotted(t)
		r := table.resources.Mut(table.findResource(1, []byte("r")))
		c.plant(table, r, table.contentions.Mut(r.contention))
		if err := deepCheck(table); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want an error with %q", c.name, err, c.want)
		}
	}
}
