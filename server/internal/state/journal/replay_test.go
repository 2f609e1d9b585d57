package journal

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// mountAs mounts lockspace 1, which has four journals. Each session is a node of its own.
func mountAs(l *Ledger, session uint64) MountState {
	m, _ := l.Mount(MountRequest{Lockspace: 1, Session: session, NodeID: member.NodeID{Node: fmt.Sprint(session), Incarnation: 1}, Journals: 4})
	return m.State
}

// abandoned returns a ledger in which session 1 has left journal 0 dirty, and sessions 2 and 3 are mounted.
func abandoned(failed bool) *Ledger {
	l := New(&retained.Table{})
	mountAs(&l, 1)
	l.AllReplayed(1, 1)
	mountAs(&l, 2)
	mountAs(&l, 3)
	l.Abandon(1, 1, retained.PolicyFence, failed)
	return &l
}

func TestReplay_WaitsForFenceAndThaw(t *testing.T) {
	l := abandoned(true)
	check := func(when string, want bool) {
		if l.Assign(); l.MayRecover(1, 2) != want || l.MayRecover(1, 3) {
			t.Errorf("%s: sessions 2 and 3 may recover: %v, %v", when, l.MayRecover(1, 2), l.MayRecover(1, 3))
		}
	}
	check("before the fence", false)
	l.retained.Frozen = true
	l.retained.FenceSucceeded("1")
	check("frozen", false)
	l.retained.Thaw(1)
	check("thawed", true)
}

func TestReplay_PrecedesRemount(t *testing.T) {
	for session, want := range map[uint64]MountState{1: Waiting, 4: Mounted} {
		if got := mountAs(abandoned(false), session); got != want {
			t.Errorf("session %d: state %d, want %d", session, got, want)
		}
	}
}

func TestReplay_LostLocksLastWhileMounted(t *testing.T) {
	l := abandoned(false)
	l.Distrust()
	for _, session := range []uint64{2, 3} {
		if l.Unmount(1, session); l.retained.HasLost(1) != (session == 2) {
			t.Errorf("session %d has unmounted: lost locks block is %v", session, l.retained.HasLost(1))
		}
	}
}

func TestReplay_LostLocksBlockSpectatorsFromLevel3(t *testing.T) {
	for level, want := range map[uint32]bool{2: false, 3: true} {
		l := abandoned(false)
		l.SetLevel(level)
		l.Mount(MountRequest{Lockspace: 1, Session: 4, NodeID: member.NodeID{Node: "4", Incarnation: 1}, Spectator: true})
		l.Distrust()
		l.Unmount(1, 2)
		l.Unmount(1, 3)
		kept := l.retained.HasLost(1)
		l.Distrust()
		if kept != want || l.retained.HasLost(1) != want {
			t.Errorf("level %d: lost locks block after the last writer: %v; after the next loss: %v", level, kept, l.retained.HasLost(1))
		}
		if l.Unmount(1, 4); l.retained.HasLost(1) {
			t.Errorf("level %d: lost locks block without any mount", level)
		}
	}
}
