package dlm

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
)

// checkWaits fails the test unless the daemon shows these waits after a poll, each as "KIND LOCKSPACE".
func (m *testMachine) checkWaits(want ...string) {
	m.w.t.Helper()
	var mu sync.Mutex
	var got []string
	m.daemon.Waits.ShowWith(func(all []machine.NodeWait) {
		mu.Lock()
		defer mu.Unlock()
		got = nil
		for _, w := range all {
			got = append(got, string(w.Kind)+" "+w.Lockspace)
		}
	})
	time.Sleep(2 * usesPeriod)
	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(got, want) {
		m.w.t.Errorf("the daemon shows %q, want %q", got, want)
	}
}

func (m *testMachine) change(f func()) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	f()
}

// TestWaits_fileSystem: the recovery and the withdrawal of a GFS2 are shown while they last.
func TestWaits_fileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m, dir := w.machines[1], gfs2+"/c:data"
		m.dirs[gfs2], m.dirs[dir], m.dirs[dir+"/lock_module"] = true, true, true
		m.files[dir+"/withdraw"], m.files[dir+"/lock_module/block"] = "0", "0"
		w.startAll()
		m.mount("data")
		m.checkWaits()
		m.change(func() { m.files[dir+"/lock_module/block"] = "1" })
		m.checkWaits("node_recovery dlm:data")
		m.change(func() { m.files[dir+"/withdraw"] = "1" })
		m.checkWaits("node_withdrawn dlm:data")
		m.change(func() { delete(m.dirs, dir) })
		m.checkWaits()
	})
}

// TestWaits_stepFails: the kernel rejects a write, until the cause is removed.
func TestWaits_stepFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		w.startAll()
		m := w.machines[1]
		m.mount("data")
		m.change(func() { delete(m.dirs, lockspaces+"/data") })
		var mounting sync.WaitGroup
		mounting.Go(func() { w.machines[2].mount("data") })
		m.checkWaits("node_lockspace dlm:data")
		m.change(func() { m.dirs[lockspaces+"/data"] = true })
		mounting.Wait()
		m.checkWaits()
	})
}

// TestWaits_otherProgram: another program has configured the DLM, so nothing can be mounted.
func TestWaits_otherProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m := w.machines[1]
		m.dirs[cluster], m.dirs[comms], m.dirs[comms+"/7"] = true, true, true
		w.startAll()
		m.checkWaits("node_dlm ")
		m.change(func() { delete(m.dirs, dlmConfig) })
		m.checkWaits()
	})
}

func TestUses_Spectator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m, dir := w.machines[1], gfs2+"/c:data"
		w.startAll()
		m.mount("data")
		for _, c := range []struct{ fsname, spectator, want string }{
			{"c:data.0", "0", ""}, {"c:data.s", "1", "spectator GFS2"}, {"c:data", "0", ""}, {"c:data", "1", "spectator GFS2"},
		} {
			m.change(func() {
				m.dirs[gfs2], m.dirs[dir] = true, true
				m.files[dir+"/fsname"], m.files[dir+"/status"] = c.fsname, "Journal ID:   0\nSpectator:    "+c.spectator+"\nWithdrawn:    0"
			})
			if got := m.daemon.uses()["dlm:data"]; got != c.want {
				t.Errorf("%+v: %q", c, got)
			}
		}
	})
}
