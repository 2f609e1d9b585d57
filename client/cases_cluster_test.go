//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// What else programs do, and what they get: see also TestRunLocked_CtrlC, TestLock_AgainAfterADoubt,
// TestDial_UnfitMachine, and the tests of the node daemon.

// TestCallbacks_WaitForEachOther: two nodes cache a lock each, and in the callback for it take that of the
// other one first. They go on when the context of a callback ends, and so does a third node.
func TestCallbacks_WaitForEachOther(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		cache := func(name, own, other string) {
			u := boot(t, c, name)
			var space *client.Lockspace
			var err error
			space, err = u.ls.Node().Join(t.Context(), "cache", client.JoinOptions{OnBlocking: func(l *client.Lock, _ client.Mode) {
				ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
				defer cancel()
				if o, err := space.Lock(ctx, other, client.PR); err == nil {
					u.must(o.Unlock())
				}
				u.must(l.Unlock())
			}})
			u.must(err)
			_, err = space.Lock(t.Context(), own, client.EX)
			u.must(err)
		}
		cache("n1", "a", "b")
		cache("n2", "b", "a")
		third := boot(t, c, "n3")
		space, err := third.ls.Node().Join(t.Context(), "cache", client.JoinOptions{})
		third.must(err)
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		for _, name := range []string{"a", "b"} {
			_, err = space.Lock(ctx, name, client.PR)
			third.must(err)
		}
	})
}

// TestJoin_Again: a second join says what to do, and many lockspaces of one node leave room for others.
func TestJoin_Again(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		u := boot(t, c, "n1")
		node := u.ls.Node()
		if _, err := node.Join(t.Context(), "gfs01", client.JoinOptions{}); err == nil || !strings.Contains(err.Error(), "use that Lockspace") {
			t.Errorf("second join: %v", err)
		}
		for i := range 400 {
			if _, err := node.Join(t.Context(), fmt.Sprint("customer", i), client.JoinOptions{}); err != nil {
				break
			}
		}
		other := boot(t, c, "n2")
		_, err := other.ls.Node().Join(t.Context(), "important", client.JoinOptions{})
		other.must(err)
	})
}

// TestLock_WaitsForItself: an owner that requests a lock which it holds learns so at once.
func TestLock_WaitsForItself(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		u := boot(t, c, "n1")
		_, err := u.ls.Lock(t.Context(), "r", client.EX, client.WithOwner(7))
		u.must(err)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err = u.ls.Lock(ctx, "r", client.EX, client.WithOwner(7)); !errors.Is(err, client.ErrDeadlock) {
			t.Error(err)
		}
	})
}
