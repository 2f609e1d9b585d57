//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

const (
	// shortExpiry is the expiry with a heartbeat each second.
	shortExpiry = 3 * time.Second
	// stopTime is how long the master is stopped.
	stopTime = 10 * shortExpiry
)

// TestS6_MasterStoppedUnderLoad stops the master's process, as SIGSTOP or a host
// stops a machine, while a node works. Another master takes over. When the old one
// continues, all nodes seem to have been silent for long, but it expires none.
func TestS6_MasterStoppedUnderLoad(t *testing.T) {
	proctest.Long(t)
	c := newCluster(t, localcluster.Config{Nodes: []string{"n1"}, Settings: `heartbeat_rate = 1.0 allowed_misses = 2 fence_servers = "no"`})
	c.StartServers()
	space, err := c.Login("n1").Join(t.Context(), "load", client.JoinOptions{})
	c.Must(err)
	held, err := space.Lock(t.Context(), "held", client.EX)
	if err != nil {
		t.Fatal(err)
	}
	var pairs atomic.Int64
	var load sync.WaitGroup
	defer load.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for i := range 8 {
		load.Go(func() {
			for ctx.Err() == nil {
				l, err := space.Lock(ctx, fmt.Sprint("load", i), client.EX)
				if err == nil {
					err = l.Unlock()
				}
				if err != nil && ctx.Err() == nil {
					t.Errorf("under load: %v", err)
					return
				}
				pairs.Add(1)
			}
		})
	}

	limit, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	old := c.Master()
	p := c.Procs[old]
	p.Signal(syscall.SIGSTOP)
	stopped := time.Now()
	time.Sleep(stopTime) // this is what is tested
	before := pairs.Load()
	p.Signal(syscall.SIGCONT)
	// The old master answers again, is no longer master, and work goes on.
	for {
		s, err := c.Machine(old).Status(limit)
		if err == nil && s.GetRole() != gulmv1.ServerRole_SERVER_ROLE_MASTER && s.GetMaster() != "" && s.GetMaster() != old && pairs.Load() > before {
			break
		}
		if limit.Err() != nil {
			t.Fatalf("%s does not follow another master: %v, %v", old, s, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	// By now it would have expired nodes for the time in which it was stopped.
	time.Sleep(3 * shortExpiry)
	stop()
	load.Wait()
	if err := held.Valid(); err != nil || space.Node().Incarnation() != 1 {
		t.Errorf("the holder after %v: %v, incarnation %d", time.Since(stopped), err, space.Node().Incarnation())
	}
	for _, name := range c.Servers {
		if name == old {
			continue
		}
		if s, err := c.Machine(name).Status(limit); err != nil {
			t.Error(err)
		} else if n := testbed.NodeOf(s, "n1"); n.GetState() != gulmv1.NodeState_NODE_STATE_LOGGED_IN || n.GetFence().GetState() != gulmv1.FenceState_FENCE_STATE_NONE {
			t.Errorf("%s says of n1: %v", name, n)
		}
	}
	for line := range strings.Lines(p.Log.String()) {
		if strings.Contains(line, "msg=\"node expired\"") || strings.Contains(line, "msg=\"fence begins\"") {
			t.Errorf("%s expired or fenced a node: %s", old, line)
		}
	}
	t.Logf("%d pairs, %d of them after the old master continued", pairs.Load(), pairs.Load()-before)
}
