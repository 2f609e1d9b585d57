//go:build e2e

package central

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// recoveriesWithoutReply call f so that the kernel recovers before the lock servers have answered what f requests.
var recoveriesWithoutReply = map[string]func(c *gulmtest.Cluster, k *kernel, f func()){
	"no daemon": func(_ *gulmtest.Cluster, k *kernel, f func()) { k.withoutDaemon(f) },
	"daemon is stopped": func(c *gulmtest.Cluster, k *kernel, f func()) {
		withSlowServers(c, f)
		k.space.master.Close()
		time.Sleep(time.Millisecond)
		k.withoutDaemon(func() {})
	},
	"view is beginning": func(c *gulmtest.Cluster, k *kernel, f func()) {
		k.space.Stop()
		withSlowServers(c, f)
		k.stop()
		k.space.Prepare(2, nil)
		k.start()
	},
	"connection is reset": func(c *gulmtest.Cluster, k *kernel, f func()) {
		withSlowServers(c, f)
		k.withoutConnection(func() {})
	},
	"new view": func(c *gulmtest.Cluster, k *kernel, f func()) {
		withSlowServers(c, f)
		k.restart(2)
	},
}

func withSlowServers(c *gulmtest.Cluster, f func()) {
	c.Net.SetDelay("n1", c.Master(), time.Second, 0)
	f()
	time.Sleep(10 * time.Millisecond)
	c.Net.SetDelay("n1", c.Master(), 0, 0)
}

// TestLookup_Withdrawn: a program gives up on a new lock that has no reply. A recovery must not be what ends that request.
func TestLookup_Withdrawn(t *testing.T) {
	for when, recoverAfter := range recoveriesWithoutReply {
		for how, withdraw := range map[string]func(*lkb){"cancel": (*lkb).cancel, "exit": (*lkb).forceUnlock} {
			t.Run(when+", "+how, func(t *testing.T) {
				run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
					var kept []*lkb
					recoverAfter(c, a, func() { // the model begins every second lock with a lookup
						kept = append(kept, a.lock("k1", client.EX, 0), a.lock("k2", client.EX, 0), a.lock("k3", client.EX, 0))
						withdraw(a.lockFor(7, "withdrawn", client.EX, 0))
					})
					for _, l := range kept {
						l.want(granted, client.EX)
						b.lock(l.name, client.EX, flagNoQueue).want(notGranted, none)
					}
					b.hold("withdrawn")
					a.mu.Lock()
					defer a.mu.Unlock()
					if len(a.unmanaged) > 0 {
						t.Errorf("the kernel has %q without a manager", a.unmanaged)
					}
				})
			})
		}
	}
}
