//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/servertest"
)

const (
	// defaultBreakerNodes is the default of breaker_nodes in cluster.ccs.
	defaultBreakerNodes = 10
	// locksPerReport is how many locks the client library reports in one message.
	locksPerReport = 2048
)

// TestThresholds_Failures crosses the thresholds that only a large failure reaches.
func TestThresholds_Failures(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	concurrently(t, map[string]func(*testing.T){
		"breaker-below": func(t *testing.T) { loseNodes(t, defaultBreakerNodes) },
		"breaker-above": func(t *testing.T) { loseNodes(t, defaultBreakerNodes+1) },
		"holdings":      crossHoldings,
	})
}

// loseNodes lets n nodes vanish at once, fewer than breaker_percent. More than breaker_nodes pause fencing, also over a
// restart, until an operator resumes it.
func loseNodes(t *testing.T, n int) {
	c := startDefaultCluster(t, localcluster.Config{Servers: []string{"lk1"}, Nodes: localcluster.Names("n", 2*n+2)})
	var nodes []*client.Node
	for _, name := range c.Nodes {
		ls := c.join(name, client.JoinOptions{})
		c.lockMany(ls, name, 1)
		nodes = append(nodes, ls.Node())
	}
	for _, node := range nodes[:n] {
		c.must(node.Close())
	}

	trips := uint64(0)
	if n > defaultBreakerNodes {
		_, err := c.WaitStatus(c.ctx, "the pause", func(s *gulmv1.StatusReply) bool { return s.GetBreaker().GetPaused() })
		c.must(err)
		c.restart()
		if s := c.status(); !s.GetBreaker().GetPaused() || len(s.GetPendingFences()) != 0 || s.GetLocks() != uint64(len(nodes)) {
			t.Fatalf("after a restart: %v, %d pending fences, %d locks", s.GetBreaker(), len(s.GetPendingFences()), s.GetLocks())
		}
		_, err = c.admin().ResumeFencing(c.ctx, &gulmv1.ResumeFencingRequest{})
		c.must(err)
		// After a start of the whole cluster a node has fence_start_delay to return, unless a request waits for its lock.
		waiter := c.join(c.Nodes[n], client.JoinOptions{OnResult: func(*client.Lock, error) {}})
		for _, name := range c.Nodes[:n] {
			_, err := waiter.StartLock(c.ctx, longName(name, 0), client.EX)
			c.must(err)
		}
		trips = 1
	}
	c.wait("the fences", func(context.Context) error {
		if s := c.status(); len(s.GetPendingFences()) != n || s.GetBreaker().GetTrips() != trips {
			return fmt.Errorf("%d are pending; %v", len(s.GetPendingFences()), s.GetBreaker())
		}
		return nil
	})
}

// crossHoldings cuts the power of all servers and starts two. They cannot rule out log loss, so the node reports its locks,
// which take several messages. It keeps them all.
func crossHoldings(t *testing.T) {
	// The servers would wait for fence_start_delay for a machine that does not report, so all of them do.
	c := startDefaultCluster(t, localcluster.Config{Nodes: []string{"n1", "n2"}})
	c.join("n2", client.JoinOptions{})
	ls := c.join("n1", client.JoinOptions{})
	held := c.lockMany(ls, "held", 8*locksPerReport+1000)
	c.agree()
	for _, name := range c.Servers {
		c.must(c.Machine(name).PowerCut())
	}
	c.start(c.Machine("lk1"))
	c.start(c.Machine("lk2"))

	c.wait("the suspicion of log loss", func(context.Context) error {
		if !slices.ContainsFunc(c.events(c.admin()), func(e *gulmv1.ClusterEvent) bool { return e.GetKind() == servertest.StateDoubtOpened.String() }) {
			return errors.New("there is no such event")
		}
		return nil
	})
	c.start(c.Machine("lk3"))
	held = append(held, c.lockMany(ls, "after", 1)...)
	c.agree()
	c.restart()
	c.checkHeld(held)
}
