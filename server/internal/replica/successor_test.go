//go:build e2e

package replica

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestTransfer_afterRestartsOfTheOthers: a server that once led has connections to processes that have ended
// since. When it gets the leadership again, that takes no second election.
func TestTransfer_afterRestartsOfTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		handOver := func(avoid ...string) *member {
			t.Helper()
			old := c.leader()
			time.Sleep(time.Second) // all have what is committed
			began := time.Now()
			must(t, old.r.TransferLeadership(t.Context(), avoid...))
			next := c.leader()
			if took := time.Since(began); took > 200*time.Millisecond {
				t.Errorf("%s hands over to %s within %v", old.name, next.name, took)
			}
			return next
		}
		restart := func(name string) {
			c.kill(name)
			c.start(name)
			c.propose(c.leader(), "x")
			time.Sleep(time.Second)
		}

		first := c.leader()
		c.propose(first, "x")
		second := handOver()
		third := handOver(first.name)
		restart(second.name)
		handOver(first.name)
		restart(third.name)
		if next := handOver(third.name); next.name != first.name {
			t.Errorf("%s leads, not %s", next.name, first.name)
		}
	})
}

// TestTransfer_awaitsReplay: a server that was started with a long log takes long to apply it, and gets no
// leadership before.
func TestTransfer_awaitsReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			entries = 2000
			slow    = 2 * time.Millisecond
		)
		c := &cluster{t: t, wire: newWire(), members: map[string]*member{}}
		c.tune = func(cfg *Config) { cfg.Digest = c.members[cfg.Server].tape.digest }
		c.found(3)
		defer c.close()
		first := c.leader()
		for range entries {
			c.propose(first, "x")
		}

		began := time.Now()
		for _, m := range c.others(first) {
			c.kill(m.name)
			m.slow = slow
			c.start(m.name)
		}
		time.Sleep(entries * slow / 5)
		for _, m := range c.others(first) {
			if !m.r.Status().Replaying {
				t.Errorf("%s has applied everything after %v", m.name, time.Since(began))
			}
		}
		if err := first.r.TransferLeadership(t.Context()); !errors.Is(err, ErrTransferRefused) {
			t.Errorf("handing over to a server that applies its log: %v", err)
		}
		first.r.AwaitSuccessor(t.Context())
		if waited := time.Since(began); waited < entries*slow/2 || waited > 2*entries*slow {
			t.Errorf("a successor was ready after %v", waited)
		}
		must(t, first.r.TransferLeadership(t.Context()))
		if next := c.leader(); next == first || next.r.Status().Replaying {
			t.Errorf("%s leads", next.name)
		}
	})
}
