//go:build e2e

package dlm

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
)

func (m *testMachine) checkLogged(text string, want bool) {
	m.w.t.Helper()
	if got := strings.Contains(m.logged.String(), text); got != want {
		m.w.t.Errorf("node %d has logged %q: %v, want %v", m.number, text, got, want)
	}
}

func TestJoin_OutlastsAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1)
		f := w.startFencing()
		for _, name := range []string{"a", "b"} {
			w.machines[1].change(func() { w.closed = true })
			w.filter(1, 2)
			w.filter(2, 1)
			time.AfterFunc(expiry-time.Millisecond, func() { w.machines[1].change(func() { clear(w.filtered) }) })
			w.machines[2].mount(name)
			w.checkMembers(name, 1, 2)
			w.machines[2].umount(name)
		}
		w.checkFenced(f)
		w.machines[1].checkLogged("ERROR", false)
		w.machines[2].checkLogged("ERROR", false)
	})
}

func TestJoin_OutlastsADeadMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2)
		w.filter(3, 2)
		time.AfterFunc(expiry, w.machines[2].crash)
		w.machines[3].mount("a")
		w.checkMembers("a", 1, 3)
		w.machines[3].checkLogged("repair", false)
	})
}

// Node 1 cannot confirm the list until the lock servers are back.
func TestJoin_OutlastsALossOfQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1)
		m, back := w.machines[2], time.Now().Add(6*expiry)
		w.filter(1, 2)
		time.AfterFunc(time.Second, func() { m.change(func() { w.masterAt = back }) })
		time.AfterFunc(time.Until(back), func() { m.change(func() { clear(w.filtered) }) })
		m.mount("a")
		w.checkMembers("a", 1, 2)
	})
}

func TestJoin_BlockedDuringALossOfQuorumFencesNoNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1)
		f, m := w.startFencing(), w.machines[2]
		w.filter(1, 2)
		time.AfterFunc(time.Second, func() { m.change(func() { w.masterAt = time.Now().Add(8 * expiry) }) })
		m.refused = "-113"
		m.mount("a")
		w.checkFenced(f)
		w.checkMembers("a", 1)
		m.checkLogged("check that they reach its", true)
	})
}

// Node 1 would win a tie, so a fence for its path would hit a node that has the file system mounted.
func TestJoin_BlockedPortCostsOnlyItsMounts(t *testing.T) {
	for _, blocked := range [][]int{{2}, {2, 3, 4, 5}} {
		t.Run(fmt.Sprint(blocked), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := mounted(t, 2, 3, 4)
				f, m := w.startFencing(), w.machines[1]
				for _, n := range blocked {
					w.setPath(1, n, true)
				}
				var mounts sync.WaitGroup
				for _, name := range []string{"a", "b"} {
					mounts.Go(func() { m.mount(name) })
					time.Sleep(time.Millisecond)
					mounts.Go(func() { w.machines[5].mount(name) })
				}
				mounts.Wait()
				time.AfterFunc(2*expiry-time.Second, m.restartDaemon)
				for range 4 {
					m.mount("a")
				}
				w.checkFenced(f)
				w.checkMembers("a", 2, 3, 4, 5)
				w.checkMembers("b", 2, 3, 4, 5)
				m.checkLogged("repair the network or open the port; then mount again", true)
				w.machines[2].checkLogged("port 21064 of node n1", true)
			})
		})
	}
}

// The members may check no list between two attempts of a node.
func TestJoin_NextAttemptIsANewOutage(t *testing.T) {
	withSpace(t, func(t *testing.T, m *testMachine, s *space, v machine.View) {
		s.ctx, s.news = t.Context(), nil
		m.w.setPath(1, 2, true)
		first := func() time.Time {
			_ = s.checkPaths(t.Context(), v)
			return s.outages[node{2, 1}].first
		}
		began, same := first(), first()
		v.Members[1].Joined++
		if next := first(); !same.Equal(began) || !next.After(began) {
			t.Errorf("outages began at %v, %v and %v", began, same, next)
		}
	})
}

func TestStart_IsNotInterruptedByMountsAndUnmounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3, 4)
		w.breakAtStart()
		w.machines[4].umount("a")
		time.Sleep(time.Second)
		var changes sync.WaitGroup
		changes.Go(func() { w.machines[2].umount("a") })
		changes.Go(func() { w.machines[5].mount("a") })
		w.machines[2].checkWaits("node_recovery dlm:a")
		w.machines[1].change(func() {
			if v := w.groups[names.KernelLockspace("a")].view; v.Phase != machine.ViewStarting {
				t.Errorf("view %+v, want it still starting", v)
			}
		})
		w.setPath(1, 3, false)
		changes.Wait()
		w.checkMembers("a", 1, 3, 5)
		w.machines[2].checkWaits()
	})
}

func TestStart_ThatCannotCompleteIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3, 4)
		w.breakAtStart()
		w.machines[4].umount("a")
		time.Sleep(time.Second)
		w.machines[3].umount("a")
		w.checkMembers("a", 1, 2)
	})
}

func TestModule_LoadsSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m := w.machines[1]
		delete(m.dirs, dlmConfig)
		w.startAll()
		added := Event{Action: "add", Path: "/module/dlm"}
		m.daemon.handle(added) // the module has failed to load
		m.change(func() { m.dirs[dlmModule] = true })
		time.AfterFunc(time.Minute, func() { m.change(func() { m.dirs[dlmConfig] = true }) })
		m.daemon.handle(added)
		m.mount("a")
		w.checkMembers("a", 1)
	})
}
