//go:build e2e

package replica

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/replicatest"
)

// failIf returns a fault for FailWrites.
func failIf(set *atomic.Bool, err error) func() error {
	return func() error {
		if set.Load() {
			return err
		}
		return nil
	}
}

// fullCluster has disks that can be made full.
func fullCluster(t *testing.T, n int) (*cluster, map[string]*atomic.Bool) {
	full := map[string]*atomic.Bool{}
	return newCluster(t, n, func(cfg *Config) {
		if full[cfg.Server] == nil {
			full[cfg.Server] = &atomic.Bool{}
		}
		cfg.FailWrites(failIf(full[cfg.Server], syscall.ENOSPC))
	}), full
}

// A server with a full disk neither ends nor holds the others up, and goes on when there is
// room.
func TestFullDisk_ServerGoesOnWhenThereIsRoom(t *testing.T) {
	for who, servers := range map[string]int{"master": 3, "standby": 3, "all": 3, "only": 1} {
		t.Run(who, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, full := fullCluster(t, servers)
				defer c.close()
				m := c.leader()
				c.propose(m, "a")
				c.agree([]string{"a"})
				hit := append(c.others(m), m)
				switch who {
				case "master":
					hit = []*member{m}
				case "standby":
					hit = c.others(m)[:1]
				}
				for _, o := range hit {
					full[o.name].Store(true)
				}

				if f, err := m.r.Propose([]byte("b")); err == nil {
					ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
					_, _, err := f.Wait(ctx)
					cancel()
					if done := err == nil; done != (who == "standby") {
						t.Errorf("the command ended in %v", err)
					}
				}
				time.Sleep(proctest.Size(40*time.Second, 2*time.Minute))
				if len(hit) < servers {
					n := c.leader()
					if slices.Contains(hit, n) {
						t.Errorf("%s leads with a full disk", n.name)
					}
					c.propose(n, "c")
				}

				for _, o := range hit {
					full[o.name].Store(false)
				}
				time.Sleep(proctest.Size(15*time.Second, time.Minute))
				c.propose(c.leader(), "d")
				want := c.leader().tape.got()
				c.agree(want)
				if want[len(want)-1] != "d" {
					t.Errorf("the machines hold %q", want)
				}
				for _, o := range c.members {
					select {
					case err := <-o.fatal:
						t.Errorf("%s ended: %v", o.name, err)
					default:
					}
				}
			})
		})
	}
}

// A replica whose disk is full can be closed.
func TestFullDisk_ServerCanBeStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, full := fullCluster(t, 3)
		defer c.close()
		m := c.leader()
		o := c.others(m)[0]
		full[o.name].Store(true)
		c.propose(m, "a")
		time.Sleep(time.Minute)
		begun := time.Now()
		c.stop(o.name)
		if d := time.Since(begun); d > 2*quiesceLimit {
			t.Errorf("closing took %v", d)
		}
	})
}

// Large commands fill the log long before there are enough of them for a snapshot.
func TestLargeCommandsDoNotFillTheDisk(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, store string) {
		synctest.Test(t, func(t *testing.T) { testLargeCommandsDoNotFillTheDisk(t, store) })
	})
}

func testLargeCommandsDoNotFillTheDisk(t *testing.T, store string) {
	cfg := realConfig(t, replicatest.MemoryDir(t), store)
	cfg.MaxLog, cfg.MaxInFlight = 1<<20, 4
	cfg.hooks.segmentSize = 64 << 10
	r, err := Open(cfg, &tape{})
	must(t, err)
	for l := range r.Leadership() {
		if l.Leading {
			break
		}
	}
	for i := range 400 {
		f, err := r.Propose(make([]byte, 10<<10))
		must(t, err)
		_, _, err = f.Wait(context.Background())
		must(t, err)
		if i%50 == 49 && !r.trimLog(cfg.MaxLog) {
			// As limitLog does.
			if err := r.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
				t.Fatal(err)
			}
			if !r.trimLog(cfg.MaxLog) {
				t.Fatalf("after %d commands the log takes %d KiB", i, r.disk.File.DiskSize()>>10)
			}
		}
	}
	if n := r.disk.File.DiskSize(); n > 2<<20 {
		t.Errorf("the log takes %d KiB", n>>10)
	}
	must(t, r.Close(context.Background()))

	m := write(t, cfg, "last")
	if len(m.got()) != 401 {
		t.Errorf("after a restart there are %d commands", len(m.got()))
	}
}

// Large commands make a start slow long before there are enough of them for a snapshot. One is due when their bytes since the
// last are more than SnapshotBytes, and more than that one has.
func TestLargeCommandsMakeASnapshotDue(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, store string) {
		synctest.Test(t, func(t *testing.T) { testLargeCommandsMakeASnapshotDue(t, store) })
	})
}

func testLargeCommandsMakeASnapshotDue(t *testing.T, store string) {
	cfg := realConfig(t, replicatest.MemoryDir(t), store)
	cfg.SnapshotBytes = 200 << 10
	cfg.hooks.segmentSize = 64 << 10
	r, err := Open(cfg, &tape{})
	must(t, err)
	defer func() { must(t, r.Close(context.Background())) }()
	for l := range r.Leadership() {
		if l.Leading {
			break
		}
	}
	var due []int
	for i := range 100 {
		f, err := r.Propose(make([]byte, 10<<10))
		must(t, err)
		_, _, err = f.Wait(context.Background())
		must(t, err)
		if r.hasLongTail() { // as limitLog does
			due = append(due, i+1)
			must(t, r.raft.Snapshot().Error())
		}
	}
	// In bolt's pages a command takes 12 KiB.
	if want := map[string][]int{LogStoreWAL: {20, 40, 80}, LogStoreBolt: {17, 34, 63}}[store]; !slices.Equal(due, want) {
		t.Errorf("a snapshot is due after %v commands, want %v", due, want)
	}
}
