//go:build e2e

package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// TestCallbacks_DeadlockWithOwners: each of two callbacks requests the lock that the other one is to release. With owners one
// of them is told, and neither needs a timeout.
func TestCallbacks_DeadlockWithOwners(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		results := make(chan error, 2)
		hold := func(name, own, other string) {
			u := boot(t, c, name)
			var space *client.Lockspace
			space, err := u.ls.Node().Join(t.Context(), "cache", client.JoinOptions{OnBlocking: func(l *client.Lock, _ client.Mode) {
				if l.Name() != own {
					return
				}
				o, err := space.Lock(t.Context(), other, client.PR, client.WithOwner(1))
				if err == nil {
					u.must(o.Unlock())
				}
				u.must(l.Unlock())
				results <- err
			}})
			u.must(err)
			_, err = space.Lock(t.Context(), own, client.EX, client.WithOwner(1))
			u.must(err)
		}
		hold("n1", "a", "b")
		hold("n2", "b", "a")
		third := boot(t, c, "n3")
		space, err := third.ls.Node().Join(t.Context(), "cache", client.JoinOptions{})
		third.must(err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = space.Lock(ctx, "a", client.PR)
		third.must(err)
		if first, second := <-results, <-results; !errors.Is(errors.Join(first, second), client.ErrDeadlock) || first != nil && second != nil {
			t.Errorf("%v and %v, want one deadlock", first, second)
		}
	})
}

// TestLogout_WaitsOutAnOutage: without a node daemon and without a deadline, it succeeds when the servers are back.
func TestLogout_WaitsOutAnOutage(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		u := boot(t, c, "n1")
		u.take("a", client.EX, client.EX, 0)
		for _, name := range []string{"lk1", "lk2", "lk3"} {
			c.KillServer(name)
		}
		out := make(chan error, 1)
		go func() { out <- u.ls.Node().Logout(t.Context()) }()
		time.Sleep(time.Minute)
		c.StartAll()
		u.must(<-out)
		_, err := boot(t, c, "n2").ls.TryLock(t.Context(), "a", client.EX) // a failed node's lock would be retained
		u.must(err)
	})
}
