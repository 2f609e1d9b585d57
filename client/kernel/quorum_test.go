package kernel

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/gulmtest"
)

// dlm_tool shows the result as the quorum. The node keeps trying to attach to the remaining server, which must not count.
func TestHasMaster_NotWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := gulmtest.NewCluster(t, 1, gulmtest.ClusterOptions{Servers: 3})
		defer c.Close()
		c.StartAll()
		master := c.AwaitMaster(time.Minute)
		boots := make(chan *gulmtest.Boot)
		c.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
			boots <- boot
			<-ctx.Done()
		})
		node, err := (<-boots).Dial(t.Context())
		must(t, err)
		c.Await(time.Minute, "the quorum", func() bool { return hasMaster(node) })

		var standbys []string
		for _, name := range []string{"lk1", "lk2", "lk3"} {
			if name != master {
				standbys = append(standbys, name)
				c.KillServer(name)
			}
		}
		c.Await(node.Expiry(), "the loss of the quorum", func() bool { return !hasMaster(node) })
		for end := time.Now().Add(2 * node.Expiry()); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if hasMaster(node) {
				t.Fatal("the node has a master without a quorum")
			}
		}
		c.StartServer(standbys[0])
		c.Await(time.Minute, "the return of the quorum", func() bool { return hasMaster(node) })
	})
}
