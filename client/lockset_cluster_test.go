//go:build e2e

package client_test

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

func setOf(mode client.Mode, names ...string) (entries []client.SetEntry) {
	for _, name := range names {
		entries = append(entries, client.SetEntry{Name: name, Mode: mode})
	}
	return entries
}

// noLocksLeft waits until the master has no lock, and no denial that a session has not
// acknowledged.
func noLocksLeft(t *testing.T, c *gulmtest.Cluster) {
	t.Helper()
	c.Await(time.Minute, "the locks to go", func() bool {
		left := -1
		if s := c.Server(c.Master()); s != nil {
			s.View(func(st *servertest.State) {
				left = st.Locks().Counts().Locks + len(st.Locks().Ended())
			})
		}
		return left == 0
	})
}

// TestLockSet_OppositeOrders: nodes that want the same resources in opposite orders take turns
// and never deadlock.
func TestLockSet_OppositeOrders(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		const rounds = 25
		names := []string{"a", "b", "c", "d"}
		var inside atomic.Int32
		var newest atomic.Uint64
		var all sync.WaitGroup
		for _, node := range []string{"n1", "n2", "n3"} {
			u, mine := boot(t, c, node), slices.Clone(names)
			if node == "n2" {
				slices.Reverse(mine)
			}
			all.Go(func() {
				for range rounds {
					locks, err := u.ls.LockSet(t.Context(), setOf(client.EX, mine...))
					if err != nil {
						t.Errorf("%s: %v", node, err)
						return
					}

					if n := inside.Add(1); n != 1 {
						t.Errorf("%d nodes have the set", n)
					}
					for _, l := range locks {
						if l.Valid() != nil || l.Token() <= newest.Load() && l.Name() == "a" {
							t.Errorf("%s has %s: %v, token %d", node, l.Name(), l.Valid(), l.Token())
						}
					}
					newest.Store(locks[slices.Index(mine, "a")].Token())
					time.Sleep(time.Millisecond) // of the bubble: the others ask
					inside.Add(-1)

					for _, l := range locks {
						if err := l.Unlock(); err != nil {
							t.Errorf("%s: %v", node, err)
						}
					}
				}
			})
		}
		all.Wait()
		noLocksLeft(t, c)
	})
}

// TestLockSet_Deadlock: a set and a single lock wait for each other. Both name their owners, so
// the set is denied with the cycle, and what it held is granted.
func TestLockSet_Deadlock(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		n1.take("z", client.EX, client.EX, 0, client.WithOwner(7))
		set := make(chan error, 1)
		go func() {
			_, err := n2.ls.LockSet(t.Context(), setOf(client.EX, "z", "a"), client.WithOwner(8))
			set <- err
		}()
		time.Sleep(time.Second) // of the bubble: the set holds a
		other := n1.asks("a", client.PR, client.WithOwner(7), client.NoVictim)

		err := <-set
		wantIs(t, err, client.ErrDeadlock)
		for _, part := range []string{"lock set of 2", `gfs01/"a"`, `gfs01/"z" held in EX by node n1`, "owner 7"} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%q is not in %v", part, err)
			}
		}
		n1.must(<-other)
		n1.must(n1.ls.LeaveForce(t.Context()))
		n2.must(n2.ls.Leave(t.Context()))
		noLocksLeft(t, c)
	})
}
