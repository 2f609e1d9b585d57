package jobcmd

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// The session has no node daemon, so not even a fence that stops the host lets the helper outlast the outage.
func TestKeep_GivesUpBeforeTheLockCanMove(t *testing.T) {
	for _, stops := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 1, Nodes: 1})
			defer c.Close()
			lock := lockOnNode(t, c)
			c.KillServer("lk1")
			ctx, cancel := context.WithTimeout(t.Context(), c.Config.Expiry())
			defer cancel()
			err := keep(ctx, lock, stops, os.Getppid())
			if ctx.Err() != nil || lock.Valid() == nil {
				t.Errorf("the fence stops the host: %v; gave up with the time limit at %v and the lock at %v", stops, ctx.Err(), lock.Valid())
			}
			if blamesDaemon := err != nil; blamesDaemon != stops {
				t.Errorf("the fence stops the host: %v; gave up with %v", stops, err)
			}
		})
	}
}

func TestKeep_GivesUpWithTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 1, Nodes: 1})
		defer c.Close()
		lock := lockOnNode(t, c)
		began := time.Now()
		time.AfterFunc(parentPeriod/2, func() { _ = lock.Lockspace().Node().Close() })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := keep(ctx, lock, true, os.Getppid()); err != nil || time.Since(began) != parentPeriod/2 {
			t.Errorf("gave up after %v with %v", time.Since(began), err)
		}
	})
}

// lockOnNode starts a cluster, and returns a lock of its node.
func lockOnNode(t *testing.T, c *gulmtest.Cluster) *client.Lock {
	t.Helper()
	c.StartAll()
	boots := make(chan *gulmtest.Boot)
	c.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
		boots <- boot
		<-ctx.Done()
	})
	node, err := (<-boots).Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	space, err := node.Join(t.Context(), "jobs", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	lock, err := space.Lock(t.Context(), "ctdb", client.EX)
	if err != nil {
		t.Fatal(err)
	}
	return lock
}
