package dlmmaster

import (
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

func wantFenced(t *testing.T, c *gulmtest.Cluster, want bool) {
	t.Helper()
	if fenced := len(c.Power.CallsFor("n1")) > 0; fenced != want {
		t.Errorf("n1 was fenced: %v, want %v", fenced, want)
	}
}

// The kernel gives a new lock the lowest free number.
func TestDoubt_NumberUsedAgain(t *testing.T) {
	for name, x := range map[string]struct {
		// lost happens after n1 has unlocked x, and returns what n1 does after the loss.
		lost   func(a *kernel) func()
		fenced bool
	}{
		"by a held lock":                               {func(a *kernel) func() { a.hold("y"); return func() {} }, true},
		"by the same resource":                         {func(a *kernel) func() { return a.hold("x").release }, false},
		"by a lock that is unlocked during the outage": {func(a *kernel) func() { return a.hold("y").release }, false},
		"by a request during the outage":               {func(a *kernel) func() { return func() { a.hold("y").release() } }, false},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
				l := a.hold("x")
				var after func()
				c.LoseEntries(func() { l.release(); after = x.lost(a) })
				after()
				if !b.isGrantedWithin("y", time.Minute) || !b.isGrantedWithin("x", time.Minute) {
					t.Error("n2 does not get both locks")
				}
				wantFenced(t, c, x.fenced)
			})
		})
	}
}

func TestDoubt_NumberUsedAgainByAWaitingRequest(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x, y := a.hold("x"), b.hold("y")
		var waits *lkb
		c.LoseEntries(func() {
			x.release()
			waits = a.lock("y", client.EX, 0)
			time.Sleep(100 * time.Millisecond)
		})
		b.hold("x")
		y.release()
		if r := waits.result(); r != granted {
			t.Errorf("the waiting request ends with %d", r)
		}
		wantFenced(t, c, false)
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
			wantFenced(t, c, true)
			if <-started; !a.fenced {
				t.Error("the new daemon is served, although the servers lack a lock of its kernel")
			}
		})
	})
	t.Run("the lock is known", func(t *testing.T) {
		run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			y := a.hold("y")
			c.LoseEntries(func() { b.hold("other").release() })
			a.kill()
			a.kill = a.daemon()
			a.restart(2)
			keepsUntilUnlock(t, c, y, b)
		})
	})
}

// A new daemon reports its holdings before the kernel has told it its locks.
func TestDoubt_BeforeTheKernelHasToldItsLocks(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		y := a.hold("y")
		a.kill()
		a.kill = a.daemon()
		var waits *lkb
		c.LoseEntries(func() { // n1 attaches again, and so sees the end of the log
			waits = b.lock("y", client.EX, 0)
			time.Sleep(100 * time.Millisecond)
			c.Net.Partition([]string{"n1"}, []string{c.Master()}, gulmtest.Reset)
			c.Net.Heal("n1", c.Master())
			time.Sleep(500 * time.Millisecond)
		})
		b.hold("free")
		select {
		case <-waits.results:
			t.Error("both nodes hold the lock")
			return
		case <-time.After(10 * time.Second):
		}
		a.restart(2)
		y.release()
		if r := waits.result(); r != granted {
			t.Errorf("the waiting request ends with %d", r)
		}

		// Now the daemon knows all locks, and repeats a lost unlock.
		z := a.hold("z")
		c.LoseEntries(z.release)
		b.hold("z")
		wantFenced(t, c, false)
	})
}

// keepsUntilUnlock checks that n1 still holds a lock, and that n2 gets it next.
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
	wantFenced(t, c, false)
}
