//go:build e2e

package central

import (
	"net"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// withoutConnection calls f between two connections to the same process, and returns after the recovery.
func (k *kernel) withoutConnection(f func()) {
	k.disconnect()
	f()
	k.connect(k.dial(), k.space)
}

// TestReset_BlockingCallback: a callback that was lost with the connection is repeated, and all locks still exclude others.
func TestReset_BlockingCallback(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for _, name := range []string{"r", nameOfInode(1, 7)} {
			x := a.hold(name)
			var y *lkb
			a.withoutConnection(func() {
				y = b.lock(name, client.PR, 0)
				y.wantNoResult()
			})
			if y.wantNoResult(); len(x.wanted) == 0 {
				t.Errorf("%q: no blocking callback", name)
			}
			x.release()
			y.want(granted, client.PR)
		}
	})
}

// TestReset_HalfOpen: only the kernel has seen the reset. Its new connection is the master's first sign of it.
func TestReset_HalfOpen(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := withValue(a, b, "v")
		x.change(client.EX, flagValue)
		var old net.Conn
		a.mu.Lock()
		old, a.conn = a.conn, nil
		a.mu.Unlock()
		defer func() { _ = old.Close() }()
		x.write("new", client.NL)
		a.dropBacklog()
		a.connect(a.dial(), a.space)
		y.change(client.EX, flagValue)
		y.wantValue("new")
	})
}

// TestReset_AfterUnmount: the kernel closes its connection after its last lockspace. That concerns neither it nor the next one.
func TestReset_AfterUnmount(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		time.Sleep(time.Second) // or the next lockspace gets the last message of the kernel's recovery
		locks := a.space.locks
		a.space.Close()
		next, err := a.space.master.Open("fs", spaceID)
		if err != nil {
			t.Fatal(err)
		}
		next.Use(locks)
		a.disconnect()
		b.disconnect()
		time.Sleep(time.Second)
		if left, fresh, mounted := len(a.space.Lost()), len(next.Lost()), len(b.space.Lost()); left != 0 || fresh != 0 || mounted != 1 {
			t.Errorf("recoveries: %d after the unmount, %d for the next mount, %d while mounted; want 0, 0, 1", left, fresh, mounted)
		}
	})
}

// TestReset_WhileStopped: the view may go on without another Stop, so the start asks for a recovery again.
func TestReset_WhileStopped(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for _, k := range []*kernel{a, b} {
			k.holdIn("r", client.PR)
			k.space.Stop()
			k.stop()
		}
		a.disconnect()
		<-a.space.Lost()
		a.space.Prepare(2, nil)
		b.space.Prepare(2, nil)
		if len(a.space.Lost()) != 1 || len(b.space.Lost()) != 0 {
			t.Errorf("%d requests for a recovery after a reset, %d without one", len(a.space.Lost()), len(b.space.Lost()))
		}
	})
}
