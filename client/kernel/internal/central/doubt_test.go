//go:build e2e

package central

import (
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// hold returns a lock in EX, once it is granted.
func (k *kernel) hold(name string) *lkb {
	l := k.lock(name, client.EX, 0)
	if r := l.result(); r != granted {
		k.t.Errorf("lock %q: %d", name, r)
	}
	return l
}

func (l *lkb) release() {
	l.unlock(0)
	if r := l.result(); r != unlocked {
		l.t.Errorf("unlock %q: %d", l.name, r)
	}
}

// isGrantedWithin requests a lock in EX.
func (k *kernel) isGrantedWithin(name string, limit time.Duration) bool {
	select {
	case r := <-k.lock(name, client.EX, 0).results:
		return r == granted
	case <-time.After(limit):
		return false
	}
}

// wantFenced checks which nodes were switched off so far.
func wantFenced(t *testing.T, c *gulmtest.Cluster, want ...string) {
	t.Helper()
	for _, name := range c.NodeNames() {
		fenced := false
		for _, call := range c.Power.CallsFor(name) {
			fenced = fenced || call.Cut
		}
		if fenced != slices.Contains(want, name) {
			t.Errorf("%s was fenced: %v, want only %v", name, fenced, want)
		}
	}
}

// n1If is for wantFenced.
func n1If(fenced bool) []string {
	if fenced {
		return []string{"n1"}
	}
	return nil
}

// runThree is run with a third node.
func runThree(t *testing.T, f func(t *testing.T, c *gulmtest.Cluster, a, b, third *kernel)) {
	t.Helper()
	runNodes(t, gulmtest.ClusterOptions{Servers: 3, Nodes: 3}, func(t *testing.T, c *gulmtest.Cluster, all []*kernel) {
		f(t, c, all[0], all[1], all[2])
	})
}

// wantAfterFence checks that a kernel gets a lock, and which nodes were fenced by then.
func (k *kernel) wantAfterFence(c *gulmtest.Cluster, name string, fenced ...string) {
	k.t.Helper()
	if !k.isGrantedWithin(name, 10*time.Minute) {
		k.t.Errorf("%q is not granted", name)
	}
	wantFenced(k.t, c, fenced...)
}

// The kernel gives a new lock the lowest free number, so the servers have that number for another lock.
func TestDoubt_NumberUsedAgain(t *testing.T) {
	for name, lost := range map[string]func(a *kernel){
		"not yet":              func(*kernel) {},
		"by a held lock":       func(a *kernel) { a.hold("y") },
		"by the same resource": func(a *kernel) { a.hold("x") },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
				l := a.hold("x")
				c.LoseEntries(func() { l.release(); lost(a) })
				b.wantAfterFence(c, "y", "n1")
				b.wantAfterFence(c, "x", "n1")
			})
		})
	}
}

// The servers still have n1's conversion queued behind n2's lock. They have lost the unlock and the grant.
func TestDoubt_LostHandover(t *testing.T) {
	runThree(t, func(_ *testing.T, c *gulmtest.Cluster, a, b, third *kernel) {
		x, y := a.holdIn("c", client.NL), b.hold("c")
		x.convert(client.EX, 0)
		c.LoseEntries(func() {
			y.release()
			x.want(granted, client.EX)
		})
		third.wantAfterFence(c, "c", "n1", "n2")
	})
}

func TestDoubt_NewDaemon(t *testing.T) {
	t.Run("the lock is lost", func(t *testing.T) {
		run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			c.LoseEntries(func() { a.hold("y") })
			a.kill()
			started := make(chan struct{})
			go func() { defer close(started); a.kill = a.daemon() }()
			if !b.isGrantedWithin("y", 10*time.Minute) {
				t.Error("the doubt does not end")
			}
			wantFenced(t, c, "n1")
			if <-started; !a.fenced {
				t.Error("the new daemon is served, although the servers lack a lock of its kernel")
			}
		})
	})
	t.Run("the lock is known", func(t *testing.T) {
		runThree(t, func(t *testing.T, c *gulmtest.Cluster, a, b, third *kernel) {
			y := a.hold("y")
			c.LoseEntries(func() { third.hold("other").release() })
			a.kill()
			a.kill = a.daemon()
			a.restart(2)
			keepsUntilUnlock(t, c, y, b)
		})
	})
}

// The doubt begins and ends before the kernel has told the new daemon its locks.
func TestDoubt_BeforeTheKernelHasToldItsLocks(t *testing.T) {
	runThree(t, func(t *testing.T, c *gulmtest.Cluster, a, b, third *kernel) {
		y := a.hold("y")
		a.kill()
		a.kill = a.daemon()
		c.LoseEntries(func() { third.hold("other") })
		b.wantAfterFence(c, "first", "n3")
		waits := b.lock("y", client.EX, 0)
		if time.Sleep(10 * time.Second); len(waits.results) > 0 {
			t.Fatal("both nodes hold the lock")
		}
		a.restart(2)
		y.release()
		waits.want(granted, client.EX)
		wantFenced(t, c, "n3")
	})
}

// keepsUntilUnlock checks that n1 still holds a lock, that n2 gets it next, and that only n3 was fenced.
func keepsUntilUnlock(t *testing.T, c *gulmtest.Cluster, held *lkb, other *kernel) {
	other.hold("free")
	waits := other.lock(held.name, client.EX, 0)
	select {
	case <-waits.results:
		t.Error("both nodes hold the lock")
		return
	case <-time.After(10 * time.Second):
	}
	held.release()
	if r := waits.result(); r != granted {
		t.Errorf("the waiting request ends with %d", r)
	}
	wantFenced(t, c, "n3")
}
