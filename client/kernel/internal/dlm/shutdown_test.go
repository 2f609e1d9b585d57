//go:build e2e

package dlm

import (
	"testing"
	"testing/synctest"
	"time"
)

// Node 1 has left its last lockspace when node 3 fails. The story cutumount shows how a real kernel waits for it.
func TestShutdown_FailedPeerIsRemoved(t *testing.T) {
	for name, then := range map[string]func(w *world){
		"fenced":           func(*world) {},
		"booted again":     func(w *world) { w.boot(3).start() },
		"daemon restarted": func(w *world) { w.machines[1].restartDaemon() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := mounted(t, 1, 2, 3)
				m := w.machines[1]
				m.umount("a")
				m.umount("b")
				time.Sleep(time.Minute)
				w.machines[3].crash()
				then(w)
				time.Sleep(5 * time.Second)
				for n, want := range map[int]bool{1: true, 2: true, 3: false} {
					if got := m.daemon.exists(peerDir(n)); got != want {
						t.Errorf("the kernel knows node %d: %v, want %v", n, got, want)
					}
				}

				if w.machines[3].isDead() {
					w.boot(3).start()
				}
				m.mount("a")
				w.machines[3].mount("a")
				m.checkReplayed("a")
			})
		})
	}
}

// Node 3 fails while it shares no lockspace with node 1. Its entry must be gone before the kernel begins to wait, since a removal
// blocks from then on.
func TestShutdown_EarlierFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3)
		m := w.machines[1]
		m.umount("a")
		w.machines[3].umount("b")
		w.machines[3].crash()
		time.Sleep(10 * time.Second)
		m.umount("b")
		if knows2, knows3 := m.daemon.exists(peerDir(2)), m.daemon.exists(peerDir(3)); !knows2 || knows3 {
			t.Errorf("the kernel knows node 2: %v, node 3: %v", knows2, knows3)
		}
	})
}
