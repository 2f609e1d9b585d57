package dlm

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
)

// filter makes a firewall drop new connections from one node to another.
func (w *world) filter(from, to int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.filtered[[2]int{from, to}] = true
}

// TestFilter_Joiner: a node whose own port is closed reaches all others. Its mount fails, and they go on without a fence.
func TestFilter_Joiner(t *testing.T) {
	for _, joiner := range []int{1, 5} {
		synctest.Test(t, func(t *testing.T) {
			w := mounted(t, 2, 3)
			f, m := w.startFencing(), w.machines[joiner]
			w.filter(2, joiner)
			w.filter(3, joiner)
			m.refused = "-113"
			m.ask("a", "online")
			w.checkFenced(f)
			w.checkMembers("a", 2, 3)
			m.change(func() { clear(w.filtered) })
			m.mount("a")
			w.checkMembers("a", slices.Sorted(slices.Values([]int{2, 3, joiner}))...)
		})
	}
}

// TestFilter_Connected: a firewall that drops only new connections does no harm while the kernels have one.
func TestFilter_Connected(t *testing.T) {
	for _, bothWays := range []bool{false, true} {
		t.Run(fmt.Sprint(bothWays), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := mounted(t, 1, 2, 3, 4)
				f := w.startFencing()
				if w.filter(1, 2); bothWays {
					w.filter(2, 1)
				}
				w.machines[4].umount("a")
				w.checkMembers("a", 1, 2, 3)
				w.machines[3].crash()
				w.checkFenced(f)
				w.checkMembers("a", 1, 2)
				w.machines[1].checkReplayed("a", 3)
			})
		})
	}
}

// TestFilter_NotConnected: without a connection one end is fenced, although the other one reports nothing.
func TestFilter_NotConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3)
		f := w.startFencing()
		w.machines[1].change(func() { w.closed = true })
		w.filter(1, 2)
		w.machines[3].crash()
		w.checkFenced(f, 2)
		w.checkMembers("a", 1)
		w.machines[1].checkReplayed("a", 2, 3)
	})
}

// TestFilter_IdleConnection: a firewall that drops all but pings is noticed when the kernels send something.
func TestFilter_IdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3)
		f := w.startFencing()
		w.machines[1].umount("b")
		w.machines[1].change(func() { w.pingsPass = true })
		w.setPath(1, 3, true)
		w.machines[2].umount("a")
		w.checkFenced(f, 3)
		w.checkMembers("a", 1)
		w.machines[1].checkReplayed("a", 3)
	})
}

// TestPaths_RestartDuringCancel: the daemon is restarted while it waits for the others to stop without it.
func TestPaths_RestartDuringCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2)
		slow, joiner := w.machines[2], w.machines[3]
		w.setPath(1, 3, true)
		time.AfterFunc(time.Second, slow.daemon.Close)
		time.AfterFunc(joiner.daemon.joinTimeout(), func() {
			joiner.change(func() {
				if g := w.groups[names.KernelLockspace("a")]; g.view.Phase != machine.ViewStopping || g.leaving[3] == nil {
					t.Errorf("node 3 is not leaving view %+v", g.view)
				}
			})
			joiner.restartDaemon()
			time.Sleep(time.Second)
			slow.start()
		})
		joiner.ask("a", "online")
		w.checkMembers("a", 1, 2)
		w.setPath(1, 3, false)
		joiner.mount("a")
		w.checkMembers("a", 1, 2, 3)
	})
}
