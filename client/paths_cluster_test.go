//go:build e2e

package client_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// networks lets the connections of a node end nowhere in one network.
type networks struct {
	mu   sync.Mutex
	dead string // how its addresses begin, "" for none
}

func (n *networks) cut(prefix string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dead = prefix
}

func (n *networks) isDead(addr string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dead != "" && strings.HasPrefix(addr, n.dead)
}

// over is the change of a client's configuration.
func (n *networks) over(cfg *client.Config) {
	dial := cfg.Dialer
	cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		if n.isDead(addr) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, err := dial(ctx, addr)
		return &path{conn, addr, n}, err
	}
}

// path is a connection in one of the networks.
type path struct {
	net.Conn
	addr     string
	networks *networks
}

func (p *path) Write(b []byte) (int, error) {
	if p.networks.isDead(p.addr) {
		return len(b), nil
	}
	return p.Conn.Write(b)
}

func (p *path) Read(b []byte) (int, error) {
	for {
		n, err := p.Conn.Read(b)
		if err != nil || !p.networks.isDead(p.addr) {
			return n, err
		}
	}
}

// checkSafe reports a node that was in jeopardy meanwhile.
func checkSafe(t *testing.T, node *client.Node) {
	t.Helper()
	for len(node.Events()) > 0 {
		if e := <-node.Events(); e.Kind == client.EventJeopardy || e.Kind == client.EventLost {
			t.Errorf("%v: %v", e.Kind, e.Err)
		}
	}
}

// TestPaths_OneAfterTheOther: a node that was told one address of each server survives the loss of each network.
func TestPaths_OneAfterTheOther(t *testing.T) {
	inClusterWith(t, gulmtest.ClusterOptions{TwoNetworks: true}, func(t *testing.T, c *gulmtest.Cluster) {
		nets := &networks{}
		node := boot(t, c, "n1", nets.over, func(cfg *client.Config) {
			for i := range cfg.Servers {
				cfg.Servers[i], _, _ = strings.Cut(cfg.Servers[i], ",")
			}
		}).ls.Node()
		cuts := []string{"127.0.", "127.1.", "127.0.", "127.0.", "127.1."}
		for _, dead := range proctest.Size(cuts[:2], cuts) {
			time.Sleep(90 * time.Second)
			nets.cut(dead)
			time.Sleep(90 * time.Second)
			checkSafe(t, node)
			nets.cut("")
		}
	})
}

// TestPaths_LossOfOneNetwork: the session goes on over the other network before the node is in jeopardy, and new
// sessions begin without a delay that matters. The log and the status name the addresses that do not answer.
func TestPaths_LossOfOneNetwork(t *testing.T) {
	for _, dead := range proctest.Size([]string{"127.0."}, []string{"127.0.", "127.1."}) {
		t.Run(dead, func(t *testing.T) {
			inClusterWith(t, gulmtest.ClusterOptions{TwoNetworks: true}, func(t *testing.T, c *gulmtest.Cluster) {
				nets := &networks{}
				n1 := boot(t, c, "n1", nets.over)
				node := n1.ls.Node()
				if client.Internal().Machine(node).Kernel().KernelDLM() != machine.DLMOverSCTP {
					t.Errorf("DLM over %v", client.Internal().Machine(node).Kernel().KernelDLM())
				}
				time.Sleep(time.Minute)
				nets.cut(dead)
				time.Sleep(2 * time.Minute)
				checkSafe(t, node)
				silent := waitingFor(t, c)
				if len(silent) != 3 || !strings.Contains(silent[0], dead+"1.1:40040 does not answer n1, but on another address") {
					t.Errorf("status: %q", silent)
				}

				began := time.Now()
				boot(t, c, "n2", nets.over)
				if took := time.Since(began); took > 2*time.Second {
					t.Errorf("the login of another node took %v", took)
				}
				nets.cut("")
				time.Sleep(2 * time.Minute)
				if silent := waitingFor(t, c); len(silent) > 0 {
					t.Errorf("status after the repair: %q", silent)
				}
			})
		})
	}
}

// waitingFor returns what the master says in its status.
func waitingFor(t *testing.T, c *gulmtest.Cluster) []string {
	t.Helper()
	status, err := c.Status(c.Master())
	if err != nil {
		t.Fatal(err)
	}
	return status.GetWaitingFor()
}
