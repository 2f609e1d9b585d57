//go:build e2e

package gulmtest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
)

// joinedNode starts a cluster of one server, and returns a lockspace that n1 has joined.
func joinedNode(t *testing.T) (*Cluster, *client.Lockspace) {
	c := NewCluster(t, 1, ClusterOptions{Servers: 1, Nodes: 1})
	t.Cleanup(c.Close)
	c.StartAll()
	c.AwaitMaster(time.Minute)
	boots := make(chan *Boot)
	c.Node("n1").Boot(func(ctx context.Context, boot *Boot) {
		boots <- boot
		<-ctx.Done()
	})
	n, err := (<-boots).Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	space, err := n.Join(t.Context(), "fs", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return c, space
}

func TestSetSyncTime_delaysGrants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, space := joinedNode(t)
		for _, d := range []time.Duration{0, 300 * time.Millisecond} {
			c.SetSyncTime("lk1", d)
			began := time.Now()
			if _, err := space.Lock(t.Context(), d.String(), client.EX); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took < d || took > 2*d+50*time.Millisecond {
				t.Errorf("with syncs of %v a grant took %v", d, took)
			}
		}
	})
}

func TestSetFenceRoute_blocksFencesUntilRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := joinedNode(t)
		c.SetFenceRoute("lk1", false)
		c.Node("n1").Kill()
		time.Sleep(time.Minute)
		if c.Power.Off("n1") {
			t.Fatal("a server without a route has switched n1 off")
		}
		c.SetFenceRoute("lk1", true)
		c.Await(5*time.Minute, "the fence of n1", func() bool { return c.Power.Off("n1") })
	})
}
