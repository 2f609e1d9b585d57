//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence/agents"
	"lock_gulmd/proto/timing"
)

// holdLocks runs as a process of its own: it takes locks, prints "held", and keeps them.
func holdLocks(ctx context.Context, n *client.Node, locks []string) error {
	ls, err := n.Join(ctx, "farm7:data", client.JoinOptions{})
	for _, name := range locks {
		if err == nil {
			_, err = ls.Lock(ctx, name, client.EX)
		}
	}
	if err != nil {
		return err
	}
	fmt.Println("held")
	<-n.Lost()
	return n.Err()
}

// TestTimeouts_KillToGrant: with the default settings and one or three servers, the lock of a killed node is
// granted to another one, and no earlier than explained. A slow machine can exceed any upper bound, so
// TestExplain_HoldsInSimulation checks that one for the same settings, on a simulated clock.
func TestTimeouts_KillToGrant(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	for _, servers := range []int{1, 3} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) { killToGrant(t, servers) })
	}
}

func killToGrant(t *testing.T, servers int) {
	pids := t.TempDir()
	c := newCluster(t, localcluster.Config{
		Servers: localcluster.Names("lk", servers), Nodes: []string{"fs01", "fs02"}, ServerArgs: []string{"--agent-path", binDir},
		Devices: fmt.Sprintf("switch { agent = \"fence_process\" action = \"off\" pidfile_dir = %q timeout = 10 }", pids),
	})
	// The holder cannot log in yet, so the rehearsal after its login finds the pid file.
	holder := startApplication(c, "lock_holder", "fs01", "inode 7")
	c.Must(agents.WritePidfile(pids, "fs01", holder.Process.Pid))
	c.StartServers()
	c.WaitLog(holder, "held")

	// An outlet that is off is believed if it said on while the node lived.
	explained := waitTool(c, func(out string) bool {
		return strings.Contains(out, "fence_process off, metadata, status,") // no status before
	}, "timeouts", "explain", "fs01", "--json")
	var told struct {
		Nodes []struct {
			BestMs  int64 `json:"best_ms"`
			WorstMs int64 `json:"worst_ms"`
		}
	}
	if err := json.Unmarshal([]byte(explained), &told); err != nil || len(told.Nodes) != 1 || told.Nodes[0].BestMs <= 0 || told.Nodes[0].WorstMs <= 0 {
		t.Fatalf("%v: %s", err, explained)
	}
	best, worst := time.Duration(told.Nodes[0].BestMs)*time.Millisecond, time.Duration(told.Nodes[0].WorstMs)*time.Millisecond

	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	waiter, err := c.Login("fs02").Join(ctx, "farm7:data", client.JoinOptions{})
	c.Must(err)
	master := c.Master()
	asked := time.Now()
	status, err := c.Status(master)
	c.Must(err)
	// The master had a heartbeat at this time or later. The explanation assumes a kill before the next one is
	// due; a holder that is kept from running is silent earlier.
	heard := asked.Add(-time.Duration(testbed.NodeOf(status, "fs01").GetLastBeatMs()+1) * time.Millisecond)
	killed := time.Now()
	holder.Signal(syscall.SIGKILL)
	l, err := waiter.Lock(ctx, "inode 7", client.EX)
	c.Must(err)
	took, silent := time.Since(killed), time.Since(heard)
	t.Logf("from kill -9 to the grant: %v; explained: %v to %v", took, best, worst)
	own, err := timing.ForNode(2*time.Second, 6*time.Second) // the defaults
	c.Must(err)
	if silent < best+own.Beat || l.Valid() != nil {
		t.Errorf("granted %v after the last heartbeat (%v), and at least %v + %v were explained", silent, l.Valid(), own.Beat, best)
	}
	// Now that it was measured, that is said.
	r := runTool(c, "timeouts", "explain", "fs01")
	if r.Code != 0 || !strings.Contains(r.Stdout, "; measured: ") || !strings.Contains(r.Stdout, "typical is the slowest recent measurement\n") {
		t.Errorf("after the fence: %+v", r)
	}
	if err := waiter.Node().Logout(ctx); err != nil {
		t.Error(err)
	}
}
