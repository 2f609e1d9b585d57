package lock

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state/member"
)

// TestCompare compares a session's locks with what it may know of them after the servers have
// forgotten its newest requests.
func TestCompare(t *testing.T) {
	table := newTable()
	for s := Session(1); s <= 2; s++ {
		table.Open(s, member.NodeID{Node: fmt.Sprint(s), Incarnation: 1})
		table.Join(s, JoinRequest{Name: []byte("gfs")})
	}
	table.Lock(1, LockRequest{ID: 1, Lockspace: 1, Name: []byte("a"), Mode: PR})
	table.Lock(1, LockRequest{ID: 2, Lockspace: 1, Name: []byte("b"), Mode: EX})
	table.Lock(2, LockRequest{ID: 1, Lockspace: 1, Name: []byte("b"), Mode: PR})

	a, b := Known{ID: 1, Mode: PR}, Known{ID: 2, Mode: EX}
	for _, x := range []struct {
		name   string
		locks  []Known
		differ string
		lost   ID
	}{
		{"the same", []Known{b, a}, "[]", 0},
		{"one is unlocked", []Known{b}, "[{1 PR false}]", 0},
		{"all are unlocked", nil, "[{1 PR false} {2 EX false}]", 0},
		{"one is weaker", []Known{a, {ID: 2, Mode: PR}}, "[{2 EX false}]", 0},
		{"one is stronger", []Known{{ID: 1, Mode: EX}, b}, "[]", 1},
		{"neither is stronger", []Known{{ID: 1, Mode: CW}, b}, "[]", 1},
		{"one is unknown", []Known{a, b, {ID: 7, Mode: CR}}, "[]", 7},
		{"an unknown request waits", []Known{a, b, {ID: 7, Waits: true}}, "[]", 0},
		{"an unknown conversion waits", []Known{a, {ID: 2, Mode: EX, Waits: true}}, "[{2 EX false}]", 0},
	} {
		if differ, lost := table.Compare(1, x.locks); fmt.Sprint(differ) != x.differ || lost != x.lost {
			t.Errorf("%s: %v, lost %d, want %s, %d", x.name, differ, lost, x.differ, x.lost)
		}
	}
	if differ, lost := table.Compare(2, []Known{{ID: 1, Waits: true}}); len(differ) > 0 || lost != 0 {
		t.Errorf("a request that waits: %v, lost %d", differ, lost)
	}
	if _, lost := table.Compare(2, []Known{{ID: 1}}); lost != 1 {
		t.Errorf("a lock in NL whose grant is lost: lost %d", lost)
	}
	if _, lost := table.Compare(9, []Known{a}); lost != 1 {
		t.Errorf("a lock of an unknown session: lost %d", lost)
	}
}

// TestCompare_QueuedConversion: a conversion that the session does not wait for is granted before it can be canceled.
func TestCompare_QueuedConversion(t *testing.T) {
	for name, x := range map[string]struct {
		mode  Mode
		flags Flags
		known Known
		lost  ID
	}{
		"to a stronger mode":       {EX, 0, Known{ID: 1, Mode: PR}, 0},
		"to another mode":          {CW, 0, Known{ID: 1, Mode: PR}, 1},
		"with another alternative": {EX, AltCW, Known{ID: 1, Mode: PR}, 1},
		"with a safe alternative":  {EX, AltCW, Known{ID: 1, Mode: CR}, 0},
		"that the session knows":   {CW, 0, Known{ID: 1, Mode: PR, Waits: true}, 0},
	} {
		table := newTable()
		for s := Session(1); s <= 2; s++ {
			table.Open(s, member.NodeID{Node: fmt.Sprint(s), Incarnation: 1})
			table.Join(s, JoinRequest{Name: []byte("gfs")})
			table.Lock(s, LockRequest{ID: 1, Lockspace: 1, Name: []byte("a"), Mode: PR})
		}
		if reply := table.Convert(1, ConvertRequest{ID: 1, Mode: x.mode, Flags: x.flags}); reply.Outcome != Queued {
			t.Fatalf("%s: %+v", name, reply)
		}
		if _, lost := table.Compare(1, []Known{x.known}); lost != x.lost {
			t.Errorf("%s: lost %d, want %d", name, lost, x.lost)
		}
	}
}

func TestIsElsewhere(t *testing.T) {
	table := opened(t, 1)
	lockIn(table, 1, EX)
	held := resourcesOf(table)[0]
	if table.IsElsewhere(1, 1, held.Lockspace, held.Name) || table.IsElsewhere(1, 2, held.Lockspace, []byte("other")) {
		t.Error("a lock on this resource, or an unknown one, is elsewhere")
	}
	if !table.IsElsewhere(1, 1, held.Lockspace, []byte("other")) {
		t.Error("a lock on another resource is not elsewhere")
	}
}
