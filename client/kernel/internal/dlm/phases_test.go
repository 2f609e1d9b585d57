package dlm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
)

// confirmations calls a function in place of the lock servers.
type confirmations struct {
	Views
	got func()
}

func (c confirmations) ConfirmView(context.Context, machine.View, int) error { c.got(); return nil }

// withSpace runs a test that takes the steps of lockspace a on node 1 itself. Nodes 1 and 2 have mounted a and b. The view is the
// next one, with the same members.
func withSpace(t *testing.T, test func(t *testing.T, m *testMachine, s *space, v machine.View)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := mounted(t, 1, 2).machines[1]
		time.Sleep(time.Second)
		m.daemon.Close()
		s := m.daemon.spaces["a"]
		s.views = confirmations{s.views, func() {}}
		v := s.view()
		v.Number, v.Members = v.Number+1, slices.Clone(v.Members)
		test(t, m, s, v)
	})
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestPhase_KernelStopsBeforeTheConfirmation(t *testing.T) {
	for _, phase := range []machine.ViewPhase{machine.ViewStopping, machine.ViewListing} {
		withSpace(t, func(t *testing.T, m *testMachine, s *space, v machine.View) {
			wasStopped := false
			s.views, v.Phase = confirmations{s.views, func() { wasStopped = !m.spaces["a"].running }}, phase
			if _, err := s.doPhase(t.Context(), v, false); err != nil || !wasStopped {
				t.Errorf("phase %d is confirmed with a stopped kernel: %v, %v", phase, wasStopped, err)
			}
		})
	}
}

// While another lockspace needs the entry of a failed node, the kernel would take the failure for a clean unmount.
func TestPhase_NoStartWhileAFailedPeerIsNeeded(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, v machine.View) {
		noError(t, s.stop())
		other := s.notes.Lockspaces["b"]
		other.Kept = []member{{Number: 2}}
		v.Phase, v.Gone = machine.ViewStarting, slices.Clone(v.Members[1:])
		v.Members[1].Incarnation++
		if _, err := s.doPhase(t.Context(), v, false); err != nil || s.hasStarted(v) || s.notes.Peers[2].Incarnation != 1 {
			t.Fatalf("started: %v, peer %+v, %v", s.hasStarted(v), s.notes.Peers[2], err)
		}
		other.Kept = nil
		if complete, err := s.list(t.Context(), v); !complete || !m.daemon.exists(s.entry(2)) {
			t.Errorf("the list stays incomplete: %v", err)
		}
	})
}

func TestList_MemberThatJoinedAgainIsNew(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, v machine.View) {
		noError(t, s.stop())
		clear(m.fresh)
		v.Members[1].Joined = v.Number
		if _, err := s.list(t.Context(), v); err != nil || m.fresh[s.entry(1)] || !m.fresh[s.entry(2)] {
			t.Errorf("new entries: %v, %v", m.fresh, err)
		}
	})
}

// A kernel with weight would grant some locks by itself.
func TestList_OnlyTheMasterHasWeight(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, v machine.View) {
		s.notes.Own.DLM = machine.DLMOfServers
		for i, want := range []string{"", "0"} {
			_, err := s.addMember(v.Members[i], nil)
			if got := m.files[s.entry(i+1)+"/weight"]; err != nil || got != want {
				t.Errorf("member %d has weight %q, want %q: %v", i+1, got, want, err)
			}
		}
	})
}

func TestHide_WaitsForOtherLockspaces(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, _ machine.View) {
		s.note.Unreported, m.spaces["b"].status = []int{2}, 0
		if err := s.hide(); !errors.Is(err, errNotYet) {
			t.Errorf("while another one starts: %v", err)
		}
		m.spaces["b"].status = membersDone
		noError(t, s.hide())
		if err := s.spaces["b"].hide(); !errors.Is(err, errNotYet) {
			t.Errorf("while another one hides: %v", err)
		}
	})
}

func TestShutdown_OnlyTheLastLockspaceRemovesPeers(t *testing.T) {
	withSpace(t, func(t *testing.T, _ *testMachine, s *space, _ machine.View) {
		for _, want := range []bool{true, false} {
			noError(t, s.prepareShutdown([]client.NodeInfo{{Number: 2, Incarnation: 1, State: client.NodeFenced}}))
			if s.exists(peerDir(2)) != want {
				t.Errorf("with %d lockspaces the peer stays: %v", len(s.notes.Lockspaces), !want)
			}
			delete(s.notes.Lockspaces, "b")
		}
	})
}

func TestLeave_UeventTellsAWithdrawal(t *testing.T) {
	withSpace(t, func(t *testing.T, _ *testMachine, s *space, _ machine.View) {
		s.handle(Event{Action: "offline", Path: "/kernel/dlm/a", Env: []string{"RELEASE_RECOVER=1"}})
		s.handle(Event{Action: "offline", Path: "/kernel/dlm/b", Env: []string{"RELEASE_RECOVER=0"}})
		if other := s.notes.Lockspaces["b"]; !s.note.Withdrawn || other.Withdrawn {
			t.Errorf("withdrawn: a %v, b %v", s.note.Withdrawn, other.Withdrawn)
		}
	})
}

// After a fence that has not reset the machine, its kernel believes in locks that others have.
func TestController_LockspaceOfAFailedIncarnation(t *testing.T) {
	for _, isLeft := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := newWorld(t, 1).machines[1]
			m.start()
			m.daemon.Close()
			if m.incarnation++; isLeft {
				m.dirs[lockspaces+"/a"] = true
			}
			m.start()
			defer m.daemon.Close()
			if err := m.daemon.Err(); errors.Is(err, client.ErrNodeExpired) != isLeft || m.daemon.Holds() != isLeft {
				t.Errorf("a lockspace is left: %v, holds: %v, %v", isLeft, m.daemon.Holds(), err)
			}
		})
	}
}

func TestController_RequestForTheFenceEndsWithItsSession(t *testing.T) {
	for _, logouts := range []uint64{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			m := newWorld(t, 1).machines[1]
			m.start()
			m.daemon.Close()
			_ = m.daemon.fail(client.ErrNodeExpired) // the result is its argument
			m.logouts = logouts
			m.start()
			defer m.daemon.Close()
			if err := m.daemon.Err(); (err == nil) != (logouts > 0) {
				t.Errorf("after %d logouts: %v", logouts, err)
			}
		})
	}
}

// The kernel also accepts a mount while no daemon runs. That is left from no failure.
func TestController_MountDuringACleanStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t, 1).machines[1]
		m.start()
		m.daemon.Close()
		m.incarnation++
		var mounting sync.WaitGroup
		mounting.Go(func() { m.mount("a") })
		synctest.Wait()
		m.start()
		defer m.daemon.Close()
		noError(t, m.daemon.Err())
		mounting.Wait()
		time.Sleep(time.Second) // for the end of the recovery
	})
}

// blockNotes lets each save of the notes fail, as a full run directory does.
func (m *testMachine) blockNotes(t *testing.T) (repair func()) {
	obstacle := filepath.Join(m.runDir, notesFile+".new")
	noError(t, os.MkdirAll(filepath.Join(obstacle, "x"), 0o700))
	return func() { noError(t, os.RemoveAll(obstacle)) }
}

// Such a node could not start its lockspace, and the others would wait for that.
func TestController_MountThatIsNotNotedStopsNoOtherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		for number := 1; number <= 3; number++ {
			w.machines[number].start()
			defer w.machines[number].daemon.Close()
		}
		w.machines[1].mount("a")
		repair := w.machines[2].blockNotes(t)
		var mounting sync.WaitGroup
		mounting.Go(func() { w.machines[2].mount("a") })
		time.Sleep(5 * time.Second)
		timer := time.AfterFunc(30*time.Second, repair)
		if w.machines[3].mount("a"); timer.Stop() {
			repair()
		} else {
			t.Error("the mount of another node has waited for the repair")
		}
		mounting.Wait()
		time.Sleep(time.Second) // for the end of the recovery
	})
}

func TestLeftHolding(t *testing.T) {
	dir := t.TempDir()
	for text, want := range map[string]bool{`{}`: false, `{"lockspaces": {"a": {}}}`: true, `{`: true} {
		noError(t, os.WriteFile(filepath.Join(dir, notesFile), []byte(text), 0o600))
		if LeftHolding(dir) != want {
			t.Errorf("notes %s: holds: %v", text, !want)
		}
	}
}

// Once the kernel has its answer, a retry would join the views without a lockspace.
func TestRefuse_EndsTheLockspaceEvenIfThatIsNotNoted(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, _ machine.View) {
		s.ctx, s.note.Joining = t.Context(), true
		m.spaces["a"].asked = "joining"
		m.blockNotes(t)
		if next, err := s.refuse(client.ErrInUse); next != done || err != nil {
			t.Errorf("continues after %v with %v", next, err)
		}
	})
}
