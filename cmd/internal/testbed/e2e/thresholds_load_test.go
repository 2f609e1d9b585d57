//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/servertest"
)

// Thresholds that their packages do not export.
const (
	releaseStep         = 4096
	resourcesListed     = 100_000
	resourcesPerMessage = 256
	rangesListed        = 10_000
)

// TestThresholds_ManyLocks crosses the sizes of batches, queues and messages.
func TestThresholds_ManyLocks(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	tests := map[string]func(*testing.T){}
	for name, cross := range map[string]func(*defaultCluster){"waiters": crossOutbox, "listing": crossListing} {
		tests[name] = func(t *testing.T) { cross(startDefaultCluster(t, localcluster.Config{})) }
	}
	concurrently(t, tests)
}

// waitCounts waits until the master has these numbers of locks and of waiting requests.
func (c *defaultCluster) waitCounts(locks, waiters int) {
	c.t.Helper()
	c.wait(fmt.Sprintf("%d locks and %d waiting requests", locks, waiters), func(context.Context) error {
		if s := c.status(); s.GetLocks() != uint64(locks) || s.GetWaiters() != uint64(waiters) {
			return fmt.Errorf("%d locks and %d waiting requests", s.GetLocks(), s.GetWaiters())
		}
		return nil
	})
}

// listedByTool returns how many locks gulm_tool lists, and on how many resources.
func (c *defaultCluster) listedByTool(args ...string) (resources, locks int) {
	c.t.Helper()
	args = append(append(c.ToolArgs(), "--json", "--timeout", "2m", "locks", "--limit", "0"), args...)
	cmd := exec.CommandContext(c.ctx, binary(c.t, "gulm_tool"), args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("gulm_tool locks: %v: %s%.500s", err, &stderr, out)
	}
	var list struct{ Resources []struct{ Locks []struct{} } }
	c.must(json.Unmarshal(out, &list))
	for _, r := range list.Resources {
		locks += len(r.Locks)
	}
	return len(list.Resources), locks
}

// crossOutbox grants one session more locks with one log entry than its outbox holds. It is disconnected, attaches again
// and gets every grant once. When it logs out, its locks are released in steps.
func crossOutbox(c *defaultCluster) {
	const waiters = servertest.OutboxDefaultMaxQueued + 1000
	writer := c.join("n1", client.JoinOptions{})
	blocker, err := writer.Lock(c.ctx, "hot", client.EX)
	c.must(err)
	var granted, failed atomic.Int64
	reader := c.join("n2", client.JoinOptions{OnResult: func(_ *client.Lock, err error) {
		if err == nil {
			granted.Add(1)
		} else {
			failed.Add(1)
		}
	}})
	for range waiters {
		_, err := reader.StartLock(c.ctx, "hot", client.PR)
		c.must(err)
	}
	c.waitCounts(1, waiters)
	if resources, locks := c.listedByTool(); resources != 1 || locks != waiters+1 {
		c.t.Errorf("%d locks are listed on %d resources", locks, resources)
	}

	c.must(blocker.UnlockWait(c.ctx))
	for cutOff := false; !cutOff; {
		select {
		case e := <-reader.Node().Events():
			cutOff = e.Kind == client.EventDisconnected && errors.Is(e.Err, gulmerr.ErrLimit)
		case <-c.ctx.Done():
			c.t.Fatal("the session was not disconnected")
		}
	}
	c.wait("all grants", func(context.Context) error {
		if n := granted.Load(); n < waiters {
			return fmt.Errorf("%d are granted, %d have failed", n, failed.Load())
		}
		return nil
	})
	c.restart()
	c.waitCounts(waiters, 0)
	if _, err := writer.TryLock(c.ctx, "hot", client.EX); !errors.Is(err, client.ErrTryFailed) || granted.Load() != waiters || failed.Load() != 0 {
		c.t.Fatalf("beside %d grants and %d failures: %v", granted.Load(), failed.Load(), err)
	}

	before := c.status().GetCommitIndex()
	c.must(reader.Node().Logout(c.ctx))
	c.waitCounts(0, 0)
	if entries := c.status().GetCommitIndex() - before; entries < waiters/releaseStep {
		c.t.Errorf("%d locks were released in %d log entries", waiters, entries)
	}
	l, err := writer.TryLock(c.ctx, "hot", client.EX)
	c.must(err)
	c.restart()
	c.checkHeld([]*client.Lock{l})
}

// crossListing makes more resources, holders and byte ranges than fit into a list or a message.
func crossListing(c *defaultCluster) {
	const holders, extra = 600, 500 // 600 holders of each resource of a message take more than 4 MiB
	shared := c.join("n1", client.JoinOptions{})
	c.must(c.each(resourcesPerMessage*holders, func(i int) error {
		_, err := shared.Lock(c.ctx, fmt.Sprint("shared", i%resourcesPerMessage), client.PR)
		return err
	}))
	owner := shared.Node().NewRangeOwner()
	c.must(c.each(rangesListed+extra, func(i int) error {
		_, err := shared.RangeLock(c.ctx, "file", client.Range{Owner: owner, Start: 2 * uint64(i), End: 2 * uint64(i), Kind: client.RangeWrite})
		return err
	}))
	cached := c.join("n2", client.JoinOptions{Cache: &client.Cache{Idle: scenarioLimit}})
	c.must(c.each(client.DefaultCacheSize+extra, func(i int) error {
		l, err := cached.Lock(c.ctx, fmt.Sprint("cached", i), client.EX)
		if err != nil {
			return err
		}
		return l.Unlock()
	}))
	c.waitCounts(resourcesPerMessage*holders+client.DefaultCacheSize, 0)
	c.restart()

	all := c.list(&gulmv1.LocksRequest{})
	if left := uint64(resourcesPerMessage + client.DefaultCacheSize + 1 - resourcesListed); len(all.GetResources()) != resourcesListed ||
		!all.GetTruncated() || all.GetLeftOut() != left {
		c.t.Errorf("%d resources are listed and %d left out, want %d and %d", len(all.GetResources()), all.GetLeftOut(), resourcesListed, left)
	}
	if resources, locks := c.listedByTool("--prefix", "shared"); resources != resourcesPerMessage || locks != resourcesPerMessage*holders {
		c.t.Errorf("%d locks are listed on %d resources", locks, resources)
	}
	files := c.list(&gulmv1.LocksRequest{Prefix: []byte("file")}).GetRangeFiles()
	if len(files) != 1 || len(files[0].GetRanges()) != rangesListed || !files[0].GetTruncated() || c.status().GetRanges() != rangesListed+extra {
		c.t.Errorf("%d files are listed, and the cluster has %d ranges", len(files), c.status().GetRanges())
	}
	whole := client.Range{Owner: cached.Node().NewRangeOwner(), End: client.MaxOffset, Kind: client.RangeRead}
	if conflicts, err := cached.RangeTest(c.ctx, "file", whole); err != nil || len(conflicts) != rangesListed+extra { // in many replies
		c.t.Errorf("%d conflicts, %v", len(conflicts), err)
	}
	_, err := shared.Lock(c.ctx, fmt.Sprint("cached", client.DefaultCacheSize), client.EX) // a full cache still gives locks back
	c.must(err)
}
