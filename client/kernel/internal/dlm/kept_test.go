package dlm

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
)

// failWhileJoining crashes node 2 in its first recovery of lockspace a, and node 3 in its first one of b. The other kernels have
// no slots for them there, and still have those of the older members.
func (w *world) failWhileJoining() {
	w.stallJoins()
	w.machines[2].crash()
	w.machines[3].crash()
}

// stallJoins returns during those recoveries, which take another second.
func (w *world) stallJoins() {
	m := w.machines[1]
	time.Sleep(time.Second)
	m.change(func() { w.lag = func(*testMachine) time.Duration { return time.Second } })
	w.machines[2].ask("a", "online")
	w.machines[3].ask("b", "online")
	time.Sleep(enterPause)
	m.change(func() { w.lag = nil })
}

// TestKept_NodesReturnCrosswise: each lockspace keeps the entry that the other must replace for a new member.
func TestKept_NodesReturnCrosswise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 4)
		w.failWhileJoining()
		w.machines[4].daemon.Close() // no list is made without it
		time.Sleep(2 * w.fenceTime)
		joins := map[int]string{2: "b", 3: "a"}
		for n, name := range joins {
			m := w.boot(n)
			m.refused = "-113"
			m.start()
			go m.ask(name, "online")
		}
		time.Sleep(time.Second)
		w.machines[4].start()
		w.checkFenced(w.startFencing())
		for n, name := range joins {
			if len(w.users(name)) == 2 {
				w.machines[n].mount(name)
			}
			w.checkMembers(name, 1, n, 4)
		}
	})
}

// TestKept_FailuresCrosswise: lockspace b must report the node whose entry a keeps. That costs this node only if the reverse holds, too.
func TestKept_FailuresCrosswise(t *testing.T) {
	for _, crosswise := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := mounted(t, 1)
			w.machines[2].mount("b")
			if crosswise {
				w.machines[3].mount("a")
			}
			w.failWhileJoining()
			if crosswise {
				w.checkFenced(w.startFencing(), 1)
				return
			}
			w.checkFenced(w.startFencing())
			w.checkMembers("a", 1)
			w.checkMembers("b", 1)
			w.machines[1].checkReplayed("b", 2)
		})
	}
}

// TestKept_LongCycle: a waits for b, b for c, and c for a.
func TestKept_LongCycle(t *testing.T) {
	for what, change := range map[string]func(*space){
		"deadlock":          func(*space) {},
		"leaving":           func(s *space) { s.note.Leaving = true },
		"started":           func(s *space) { s.note.Run = running },
		"older incarnation": func(s *space) { s.gone[0].Incarnation = 0 },
		"cycle of others":   func(s *space) { s.gone[0].Number = 1 },
	} {
		c := &Controller{servers: &testMachine{}, notes: &notes{Peers: map[int]*peer{}}, spaces: map[string]*space{}} // without a session it saves nothing
		for i, name := range []string{"a", "b", "c"} {
			c.notes.Peers[i] = &peer{Incarnation: 1, Failed: true}
			c.spaces[name] = &space{
				Controller: c, name: name, note: &spaceNote{Run: stopped, Kept: []member{{Number: i}}},
				gone: []machine.ViewMember{{Number: (i + 1) % 3, Incarnation: 1}},
			}
		}
		change(c.spaces["c"])
		if err := c.spaces["a"].checkDeadlock(); (err != nil) != (what == "deadlock") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestKept_ListedButNeverStarted: lockspace a has nothing to report of node 3, so it does not wait for the entry that b keeps.
func TestKept_ListedButNeverStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1)
		w.machines[2].mount("b")
		w.stallJoins()
		go w.machines[3].ask("a", "online")
		time.Sleep(enterPause)
		w.machines[3].daemon.Close() // it does not confirm the list of a
		w.machines[2].crash()
		time.Sleep(2 * w.fenceTime)
		w.machines[1].restartDaemon()
		w.machines[3].crash()
		w.checkFenced(w.startFencing())
		w.checkMembers("a", 1)
		w.checkMembers("b", 1)
		w.machines[1].checkReplayed("a")
		w.machines[1].checkReplayed("b", 2)
	})
}

// TestKept_UnobservedRecovery: the kernel may have removed the member while no daemon was running.
func TestKept_UnobservedRecovery(t *testing.T) {
	for _, status := range []uint64{0, membersDone} {
		withSpace(t, func(t *testing.T, m *testMachine, s *space, _ machine.View) {
			t.Helper()
			s.note.Kept, m.spaces["a"].status = []member{{Number: 3}}, status
			noError(t, s.stopKernel())
			if kept := s.note.keeps(3); kept != (status == 0) {
				t.Errorf("status %d: the entry is kept: %v", status, kept)
			}
		})
	}
}

// TestKept_WaitIsShown: lockspace b has to remove or replace the entry of node 2, while the recovery of a is stalled.
func TestKept_WaitIsShown(t *testing.T) {
	for _, wasMember := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := mounted(t, 1)
			m := w.machines[1]
			w.machines[4].mount("a")
			if wasMember {
				w.machines[2].mount("b")
			}
			w.stallJoins()
			w.machines[4].daemon.Close()
			w.machines[2].crash()
			time.Sleep(2 * w.fenceTime)
			w.boot(2).start()
			go w.machines[2].ask("b", "online")
			m.checkWaits("node_recovery dlm:b")
			const want = "lockspace dlm:a has to recover from the failure of node n2 first"
			if got := slices.Collect(maps.Values(m.daemon.pollWaits(nil))); !slices.Equal(got, []string{want}) {
				t.Errorf("the waits say %q, want %q", got, want)
			}
			w.machines[4].start()
			m.checkWaits()
			w.checkMembers("b", 1, 2, 3)
		})
	}
}

func TestKept_AwaitsMembersOfTheLastStart(t *testing.T) {
	c := &Controller{notes: &notes{Peers: map[int]*peer{2: {Failed: true}}}}
	for joined, want := range map[uint64][]int{4: {2}, 5: {2}, 6: nil} {
		s := &space{Controller: c, note: &spaceNote{Started: 5}, gone: []machine.ViewMember{{Number: 2, Joined: joined}}}
		if got := s.awaitedPeers(); !slices.Equal(got, want) {
			t.Errorf("joined in view %d: awaits %v, want %v", joined, got, want)
		}
	}
}
