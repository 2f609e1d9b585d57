//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// describe lists the nodes that are no lock servers.
func describe(nodes []client.NodeInfo) (text string) {
	for _, n := range nodes {
		if n.Name[0] == 'n' {
			text += fmt.Sprintf("%s: %v; ", n.Name, n.State)
		}
	}
	return text
}

// TestNodes: a program sees the nodes of its cluster, the members of a lockspace, and what changes.
func TestNodes(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		node := n1.ls.Node()
		all, err := node.Nodes(t.Context())
		n1.must(err)
		if got := describe(all); got != "n1: logged in; n2: logged in; n3: logged out; " {
			t.Errorf("nodes are %s", got)
		}

		expired := make(chan client.NodeInfo)
		ended := make(chan error)
		go func() {
			for info, err := range node.WatchNodes(t.Context()) {
				if err != nil {
					ended <- err
					return
				}
				if info.Name == "n2" && info.Fence != nil && info.Fence.By != "" {
					expired <- info
				}
			}
		}()
		c.Node("n2").Kill()
		info := <-expired
		if info.State != client.NodeFenced || info.Number == 0 || info.Fence.Reason == "" || len(info.Addresses) != 1 {
			t.Errorf("%+v %+v", info, info.Fence)
		}
		members, err := n1.ls.Members(t.Context())
		n1.must(err)
		if got := describe(members); got != "n1: logged in; " {
			t.Errorf("members are %s", got)
		}

		time.Sleep(time.Second)
		n1.must(node.Logout(t.Context()))
		if err := <-ended; !errors.Is(err, client.ErrClosed) {
			t.Errorf("the watch ended with %v", err)
		}
		_ = n2
	})
}

// TestNodes_NoNewConnection: the list of nodes comes over the connection that the session has, since a new one takes long
// while the machine is busy.
func TestNodes_NoNewConnection(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		var closed atomic.Bool
		n1 := boot(t, c, "n1", func(cfg *client.Config) {
			dial := cfg.Dialer
			cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
				if closed.Load() {
					return nil, errors.New("no new connections")
				}
				return dial(ctx, addr)
			}
		})
		closed.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		all, err := n1.ls.Node().Nodes(ctx)
		if err != nil || len(all) == 0 {
			t.Errorf("%d nodes, %v", len(all), err)
		}
	})
}
