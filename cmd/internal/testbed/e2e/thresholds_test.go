//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Simulations shrink many thresholds or never reach them, so the tests named TestThresholds_* cross the default ones with real processes.
// They need a few GiB of memory and of free space, and user namespaces for a small tmpfs. This file has their cluster.
//
// They leave out waits of a minute or more, stalled disks, the limits of connections and of a deadlock search, and constants of the
// state, all of which the tests of server cross. They also leave out limits that only make a sender wait, max_resources, which
// max_locks precedes, and the sizes of one command (1 MiB) and of one reply (64 MiB).

// scenarioLimit only ends a scenario that hangs. The longest takes about two minutes.
const scenarioLimit = 8 * time.Minute

// defaultCluster is a cluster with default settings and mutual TLS. Its methods fail the test on an error.
// No machine has a pid file, so the default fence device fails and kills no process behind a test's back.
type defaultCluster struct {
	*localcluster.Cluster
	t   *testing.T
	ctx context.Context
}

// newDefaultCluster writes the configuration, by default with the nodes n1 to n3, and starts nothing.
func newDefaultCluster(t *testing.T, cfg localcluster.Config) *defaultCluster {
	t.Helper()
	proctest.SharePriority(t)
	cfg.Dir, cfg.TLS = t.TempDir(), true
	if cfg.Nodes == nil {
		cfg.Nodes = localcluster.Names("n", 3)
	}
	cfg.Binaries = map[string]string{localcluster.ServerBinary: binary(t, localcluster.ServerBinary)}
	cfg.ServerArgs = append(cfg.ServerArgs, "--agent-path", filepath.Dir(binary(t, localcluster.AgentBinary)))
	cluster, err := localcluster.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), scenarioLimit)
	c := &defaultCluster{cluster, t, ctx}
	t.Cleanup(func() {
		cancel()
		c.Close()
		if t.Failed() {
			c.showLogs()
		}
	})
	return c
}

func startDefaultCluster(t *testing.T, cfg localcluster.Config) *defaultCluster {
	t.Helper()
	c := newDefaultCluster(t, cfg)
	c.must(c.StartServers())
	c.wait("all servers to vote", c.Ready)
	return c
}

// showLogs logs the end of each server's output, without the lines that appendEntries causes.
func (c *defaultCluster) showLogs() {
	for _, name := range c.Servers {
		text, _ := os.ReadFile(c.LogPath(name)) // there is none if it never started
		var lines []string
		for line := range strings.Lines(string(text)) {
			if !strings.Contains(line, "fence by hand") && !strings.Contains(line, "call=RecordFence") {
				lines = append(lines, line)
			}
		}
		c.t.Logf("%s:\n%s", name, strings.Join(lines[max(0, len(lines)-40):], ""))
	}
}

// concurrently runs subtests at once, also beyond the limit of -parallel: they mostly wait for timers of the servers.
func concurrently(t *testing.T, tests map[string]func(*testing.T)) {
	var running sync.WaitGroup
	for name, test := range tests {
		running.Go(func() { t.Run(name, test) })
	}
	running.Wait()
}

func (c *defaultCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *defaultCluster) wait(what string, check func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Minute)
	defer cancel()
	c.must(c.Wait(ctx, what, func(ctx context.Context) error {
		err := check(ctx)
		if err != nil {
			time.Sleep(200 * time.Millisecond) // each look costs TLS handshakes, and many clusters share the CPUs
		}
		return err
	}))
}

// waitLog waits until a server has logged a text.
func (c *defaultCluster) waitLog(m *localcluster.Machine, text string) {
	c.t.Helper()
	c.wait(fmt.Sprintf("%s to log %q", m.Name, text), func(context.Context) error {
		if !strings.Contains(m.Server().Log(), text) {
			return errors.New("it has not")
		}
		return nil
	})
}

func (c *defaultCluster) start(m *localcluster.Machine) {
	c.t.Helper()
	_, err := m.StartServer()
	c.must(err)
}

// status returns that of the master, once there is one.
func (c *defaultCluster) status() (status *gulmv1.StatusReply) {
	c.t.Helper()
	c.wait("a master", func(ctx context.Context) (err error) {
		status, err = c.MasterStatus(ctx)
		return err
	})
	return status
}

// roles returns the master and the other servers.
func (c *defaultCluster) roles() (master *localcluster.Machine, standbys []*localcluster.Machine) {
	c.t.Helper()
	master = c.Machine(c.status().GetServer())
	for _, name := range c.Servers {
		if name != master.Name {
			standbys = append(standbys, c.Machine(name))
		}
	}
	return master, standbys
}

// dialMaster returns the operator's connection to the present master.
func (c *defaultCluster) dialMaster() *grpc.ClientConn {
	c.t.Helper()
	master, _ := c.roles()
	conn, err := master.Dial()
	c.must(err)
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (c *defaultCluster) admin() gulmv1.AdminServiceClient {
	c.t.Helper()
	return gulmv1.NewAdminServiceClient(c.dialMaster())
}

// agree waits until all servers vote and have the same state.
func (c *defaultCluster) agree() {
	c.t.Helper()
	c.wait("all servers to vote", c.Ready)
	c.wait("equal states", func(ctx context.Context) error {
		states := map[[2]uint64]bool{}
		for _, name := range c.Servers {
			status, err := c.Machine(name).Status(ctx)
			if err != nil {
				return err
			}
			states[[2]uint64{status.GetAppliedIndex(), status.GetDigest()}] = true
		}
		if len(states) > 1 {
			return fmt.Errorf("indexes and digests: %v", states)
		}
		return nil
	})
}

// restart kills all servers and starts them on their data.
func (c *defaultCluster) restart() {
	c.t.Helper()
	for _, name := range c.Servers {
		c.Machine(name).Server().Kill()
	}
	c.must(c.StartServers())
	c.agree()
}

// bulkSlots lets two clusters be busy at a time: many busy servers
// would keep the nodes in this process from sending heartbeats.
var bulkSlots = make(chan struct{}, 2)

// each calls f with 0 to n-1, from enough goroutines to fill the batches of the log.
func (c *defaultCluster) each(n int, f func(i int) error) error {
	bulkSlots <- struct{}{}
	defer func() { <-bulkSlots }()
	group, ctx := errgroup.WithContext(c.ctx)
	var next atomic.Int64
	for range 512 {
		group.Go(func() error {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					return fmt.Errorf("call %d of %d: %w", i, n, err)
				}
			}
			return nil
		})
	}
	return errors.Join(group.Wait(), c.ctx.Err())
}

// appendEntries commits at least n log entries of about kib KiB, or small ones for 0. It records manual fences of n1,
// which must have logged in: each is an entry of its own and many share one sync, whereas lock requests share an entry.
func (c *defaultCluster) appendEntries(n, kib int) {
	c.t.Helper()
	request := largeRequest(kib)
	var done atomic.Int64
	c.wait("the entries", func(ctx context.Context) error { // a busy host may cause an election
		admin := c.admin()
		return c.each(n-int(done.Load()), func(int) error {
			_, err := admin.RecordFence(ctx, request)
			if err == nil {
				done.Add(1)
			}
			return err
		})
	})
	awaitCalls(100) // the entries may have used up the operator's calls
}

// callRate is how many calls per second a server admits of one certificate after its burst.
const callRate = 500

// awaitCalls waits until a server admits n calls of the operator at any speed.
func awaitCalls(n int) { time.Sleep(time.Duration(n) * time.Second / callRate) }

// largeRequest becomes a log entry of about kib KiB that changes little in the state.
func largeRequest(kib int) *gulmv1.RecordFenceRequest {
	request := &gulmv1.RecordFenceRequest{Node: "n1", Fence: &gulmv1.ManualFence{}}
	for range kib {
		request.Fence.Attempts = append(request.Fence.Attempts, &gulmv1.FenceAttempt{Outcome: "failed", Output: strings.Repeat("x", 1024)})
	}
	return request
}

// join logs in as a node and joins the lockspace "fs".
func (c *defaultCluster) join(node string, options client.JoinOptions) *client.Lockspace {
	c.t.Helper()
	n, err := client.Dial(c.ctx, c.Machine(node).ClientConfig())
	c.must(err)
	c.t.Cleanup(func() { _ = n.Close() })
	ls, err := n.Join(c.ctx, "fs", options)
	c.must(err)
	return ls
}

// longName returns the name of a resource. It is long, so that few locks make a large snapshot.
func longName(prefix string, i int) string { return fmt.Sprintf("%s-%0200d", prefix, i) }

// lockMany takes n exclusive locks.
func (c *defaultCluster) lockMany(ls *client.Lockspace, prefix string, n int) []*client.Lock {
	c.t.Helper()
	locks := make([]*client.Lock, n)
	c.must(c.each(n, func(i int) (err error) {
		locks[i], err = ls.Lock(c.ctx, longName(prefix, i), client.EX)
		return err
	}))
	return locks
}

// list returns the master's list of locks, with all messages merged. The connection has gRPC's default limits.
func (c *defaultCluster) list(request *gulmv1.LocksRequest) *gulmv1.LocksReply {
	c.t.Helper()
	stream, err := c.admin().Locks(c.ctx, request)
	c.must(err)
	all := &gulmv1.LocksReply{}
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return all
		}
		c.must(err)
		all.Resources, all.RangeFiles = append(all.Resources, part.GetResources()...), append(all.RangeFiles, part.GetRangeFiles()...)
		all.Truncated, all.LeftOut = part.GetTruncated(), part.GetLeftOut()
	}
}

// checkHeld checks that the master has exactly these locks with their tokens, that their holder still trusts them,
// and that n2 gets one of them only after it is unlocked. It returns the others.
func (c *defaultCluster) checkHeld(held []*client.Lock) []*client.Lock {
	c.t.Helper()
	want, got, newest := map[string]uint64{}, map[string]uint64{}, uint64(0)
	for _, l := range held {
		want[l.Name()], newest = l.Token(), max(newest, l.Token())
	}
	for _, r := range c.list(&gulmv1.LocksRequest{}).GetResources() {
		if locks := r.GetLocks(); len(locks) == 1 && locks[0].GetGranted() == gulmv1.Mode_MODE_EX && !locks[0].GetRetained() {
			got[string(r.GetName())] = locks[0].GetToken()
		}
	}
	if !maps.Equal(got, want) {
		c.t.Fatalf("the master has %d locks, the node %d, or their tokens differ", len(got), len(want))
	}
	c.wait("the holder to trust its locks", func(context.Context) error { return held[0].Valid() })

	other := c.join("n2", client.JoinOptions{})
	if _, err := other.TryLock(c.ctx, held[0].Name(), client.EX); !errors.Is(err, client.ErrTryFailed) {
		c.t.Fatalf("another node tries a held lock: %v", err)
	}
	c.must(held[0].UnlockWait(c.ctx))
	l, err := other.TryLock(c.ctx, held[0].Name(), client.EX)
	c.must(err)
	if l.Token() <= newest {
		c.t.Errorf("a new grant has the token %d, an earlier one %d", l.Token(), newest)
	}
	c.must(l.UnlockWait(c.ctx))
	c.must(other.Node().Logout(c.ctx))
	return held[1:]
}

// snapshotIndexes returns the log indexes of a server's finished snapshots.
func snapshotIndexes(m *localcluster.Machine) (indexes []uint64) {
	entries, _ := os.ReadDir(filepath.Join(m.DataDir, "snapshots")) // without the directory there are none
	for _, e := range entries {
		var term, index uint64
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index); err == nil && !strings.HasSuffix(e.Name(), ".tmp") {
			indexes = append(indexes, index)
		}
	}
	return indexes
}

// newestSnapshot returns the index of a server's newest snapshot, 0 if it has none.
func newestSnapshot(m *localcluster.Machine) (newest uint64) {
	for _, index := range snapshotIndexes(m) {
		newest = max(newest, index)
	}
	return newest
}
