//go:build e2e

package devtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/devtest"
	"lock_gulmd/cmd/proctest"
)

func join(ctx context.Context, t *testing.T, on *devtest.Node) *client.Lockspace {
	t.Helper()
	node, err := client.Dial(ctx, on.Config())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	space, err := node.Join(ctx, "billing", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return space
}

func TestFail_LockMovesAfterTheFence(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	proctest.SharePriority(t)
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	cluster := devtest.Start(t, devtest.Options{Servers: 3, Nodes: 2})
	n1, other := cluster.Node("n1"), join(ctx, t, cluster.Node("n2"))
	first, err := join(ctx, t, n1).Lock(ctx, "invoices", client.EX)
	if err != nil {
		t.Fatal(err)
	}
	work := first.Context()
	if _, err := other.TryLock(ctx, "invoices", client.EX); !errors.Is(err, client.ErrTryFailed) {
		t.Fatalf("a second holder: %v", err)
	}

	n1.Fail()
	second, err := other.Lock(ctx, "invoices", client.EX)
	if err != nil {
		t.Fatal(err)
	}
	if first.Valid() == nil || second.Token() <= first.Token() {
		t.Errorf("tokens %d and %d, and the first lock says %v", first.Token(), second.Token(), first.Valid())
	}
	if <-work.Done(); !errors.Is(context.Cause(work), client.ErrLost) {
		t.Errorf("the work ended with %v", context.Cause(work))
	}

	n1.Restart()
	again := join(ctx, t, n1)
	if _, err := again.TryLock(ctx, "invoices", client.EX); !errors.Is(err, client.ErrTryFailed) {
		t.Errorf("the lock of n2, after the restart: %v", err)
	}
	if _, err := again.TryLock(ctx, "orders", client.EX); err != nil {
		t.Errorf("a free lock, after the restart: %v", err)
	}
}

func TestFreeze_CommandHangsUntilTheFence(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	proctest.SharePriority(t)
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	cluster := devtest.Start(t, devtest.Options{Nodes: 2})
	n1, other := cluster.Node("n1"), join(ctx, t, cluster.Node("n2"))
	if _, err := join(ctx, t, n1).Lock(ctx, "invoices", client.EX); err != nil {
		t.Fatal(err)
	}
	frozen, bystander := proctest.Start(t, n1.Command("sleep", "1000")), proctest.Start(t, cluster.Node("n2").Command("sleep", "1000"))

	n1.Freeze()
	proctest.Eventually(t, func() string {
		if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", frozen.Process.Pid)); !bytes.Contains(status, []byte("(stopped)")) {
			return fmt.Sprintf("the command is not stopped: %v\n%s", err, status)
		}
		return ""
	})
	n1.Restart()
	frozen.Exits(-1)
	if _, err := other.Lock(ctx, "invoices", client.EX); err != nil || !bystander.Running() {
		t.Errorf("on the other node, the lock returns %v, and the command runs: %v", err, bystander.Running())
	}
	join(ctx, t, n1)
}

func TestFailover_LockSurvivesEach(t *testing.T) {
	t.Parallel()
	proctest.SharePriority(t)
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	cluster := devtest.Start(t, devtest.Options{Servers: 3, Nodes: 2})
	holder, other := join(ctx, t, cluster.Node("n1")), join(ctx, t, cluster.Node("n2"))
	if _, err := holder.Lock(ctx, "invoices", client.EX); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second needs the server that the first has killed
		before := cluster.Master()
		cluster.Failover()
		if _, err := other.TryLock(ctx, "invoices", client.EX); !errors.Is(err, client.ErrTryFailed) {
			t.Fatalf("a second holder: %v", err)
		}
		if after := cluster.Master(); after == before {
			t.Errorf("the master is still %s", before)
		}
	}
}

func TestRestart_NodeWithoutLocks(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	proctest.SharePriority(t)
	node := devtest.Start(t, devtest.Options{}).Node("n1")
	node.Fail()
	node.Restart()
	join(t.Context(), t, node)
}

func TestStart_ClustersAreSeparateAndRemoved(t *testing.T) {
	t.Parallel()
	proctest.SharePriority(t)
	var sockets []string
	t.Run("two", func(t *testing.T) {
		for range 2 {
			node := devtest.Start(t, devtest.Options{}).Node("n1")
			if _, err := join(t.Context(), t, node).TryLock(t.Context(), "invoices", client.EX); err != nil {
				t.Fatal(err)
			}
			sockets = append(sockets, node.Config().Socket)
		}
	})
	for _, socket := range sockets {
		if _, err := os.Stat(filepath.Dir(socket)); err == nil {
			t.Errorf("the directory of %s is left", socket)
		}
	}
}

// A guard that is left finds no run directory, and so no proof that the lease lasts or that the function has returned.
func TestStart_LeasedRunDoesNotEndTheTestProcess(t *testing.T) {
	t.Parallel()
	proctest.SharePriority(t)
	var guard jobtree.Process
	t.Run("cluster", func(t *testing.T) {
		config := devtest.Start(t, devtest.Options{}).Node("n1").Config()
		leased := client.WithLockspace("leased", client.JoinOptions{Policy: client.PolicyLease, Lease: time.Minute})
		err := client.RunLocked(t.Context(), "a", func(ctx context.Context) error {
			link, _ := os.Readlink(filepath.Join(filepath.Dir(config.Socket), "guard"))
			if _, err := fmt.Sscanf(link, "%d-%d", &guard.PID, &guard.Started); err != nil || !guard.Alive() {
				t.Errorf("no guard at %q: %v", link, err)
			}
			return client.Command(ctx, "true").Run()
		}, client.WithConfig(config), leased)
		if err != nil {
			t.Error(err)
		}
	})
	if guard.Alive() {
		t.Errorf("the guard %v is left", guard)
	}
}
