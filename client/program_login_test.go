//go:build e2e

package client_test

import (
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
)

// The node daemon calls ProgramLogin at any time, so the race detector must find no conflict with a new stream.
func TestProgramLogin_duringReconnect(t *testing.T) {
	inClusterWith(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, c *gulmtest.Cluster) {
		node := boot(t, c, "n1").node
		var logins sync.WaitGroup
		logins.Go(func() {
			for range 200 {
				req := client.Internal().Machine(node).ProgramLogin(&gulmv1.LoginRequest{Program: &gulmv1.Program{}})
				if req.GetNode() != "n1" || req.GetProgram().GetDaemon() == 0 {
					t.Errorf("the login lacks the node or its session: %v", req)
				}
				time.Sleep(10 * time.Millisecond)
			}
		})
		c.Net.Break("n1", c.Config.Lock.Servers[0])
		logins.Wait()

		streams := 0
		for streams < 2 {
			select {
			case e := <-node.Events():
				if e.Kind == client.EventConnected {
					streams++
				}
			case <-time.After(time.Millisecond):
				t.Fatalf("%d streams began, want 2", streams)
			}
		}
	})
}
