//go:build e2e

package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
)

// asideLimit is by when a stalled leader has a successor.
var asideLimit = timing.StepAside(DefaultExpiry) + 100*time.Millisecond

// slowDisk delays the writes of a server's stores. It takes one write at a time, as both log stores do.
type slowDisk struct {
	turn  chan struct{}
	delay atomic.Pointer[func() time.Duration]
}

func (d *slowDisk) write(write func() error) error {
	d.turn <- struct{}{}
	defer func() { <-d.turn }()
	if delay := d.delay.Load(); delay != nil {
		time.Sleep((*delay)())
	}
	return write()
}

// slowBy delays each write from now on.
func (d *slowDisk) slowBy(delay time.Duration) {
	d.delay.Store(new(func() time.Duration { return delay }))
}

// stallOnce delays the next write.
func (d *slowDisk) stallOnce(delay time.Duration) {
	d.delay.Store(new(func() time.Duration { d.delay.Store(nil); return delay }))
}

type delayedLog struct {
	storage.Log
	disk *slowDisk
}

func (l delayedLog) StoreLogs(logs []*raft.Log) error {
	return l.disk.write(func() error { return l.Log.StoreLogs(logs) })
}

func (l delayedLog) DeleteRange(lo, hi uint64) error {
	return l.disk.write(func() error { return l.Log.DeleteRange(lo, hi) })
}

type delayedStable struct {
	raft.StableStore
	disk *slowDisk
}

func (s delayedStable) Set(key, val []byte) error {
	return s.disk.write(func() error { return s.StableStore.Set(key, val) })
}

func (s delayedStable) SetUint64(key []byte, val uint64) error {
	return s.disk.write(func() error { return s.StableStore.SetUint64(key, val) })
}

// slowDisks are the disks of a cluster, by server.
type slowDisks map[string]*slowDisk

func (disks slowDisks) tune(cfg *Config) {
	slow := &slowDisk{turn: make(chan struct{}, 1)}
	disks[cfg.Server] = slow
	cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.MaxInFlight = 1<<20, 8, 4
	cfg.hooks.faults = func(d *disk.Disk) { d.Log, d.Stable = delayedLog{d.Log, slow}, delayedStable{d.Stable, slow} }
}

func (disks slowDisks) heal() {
	for _, d := range disks {
		d.delay.Store(nil)
	}
}

// settledLeader returns the leader once all servers have a command of its term.
func (c *cluster) settledLeader() *member {
	m := c.leader()
	c.propose(m, "first")
	time.Sleep(time.Second)
	return m
}

// leading returns the servers that say that they lead.
func (c *cluster) leading() (names []string) {
	for _, m := range c.others(nil) {
		if m.r.Status().Leading {
			names = append(names, m.name)
		}
	}
	return names
}

// keepProposing gives whichever server leads one command after the other, until stop is called. That returns how many were committed.
func (c *cluster) keepProposing() (stop func() int) {
	ctx, cancel := context.WithCancel(c.t.Context())
	members, committed := c.others(nil), 0
	replicas := make([]*Replica, len(members))
	for i, m := range members {
		replicas[i] = m.r
	}
	var load sync.WaitGroup
	load.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			for _, r := range replicas {
				if f, err := r.Propose([]byte("load")); err == nil {
					if _, _, err := f.Wait(ctx); err == nil {
						committed++
					}
				}
			}
		}
	})
	return func() int { cancel(); load.Wait(); return committed }
}

// TestAside_StalledLeaderIsReplaced: whichever write blocks it, the leader has a successor soon after the limit, and
// follows that one when its disk is back.
func TestAside_StalledLeaderIsReplaced(t *testing.T) {
	propose := func(m *member) { _, _ = m.r.Propose([]byte("stalled")) }
	for name, block := range map[string]func(m *member){
		"command": propose,
		"barrier": func(m *member) { go func() { _ = m.r.Barrier(context.Background()) }() },
		"truncation after a snapshot": func(m *member) {
			m.r.raft.Snapshot()
			synctest.Wait()
			propose(m)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onEachStore(t, func(t *testing.T, store string) {
				disks := slowDisks{}
				c := newStoredCluster(t, store, disks.tune)
				defer c.close()
				m := c.settledLeader()
				for i := range 20 {
					c.propose(m, fmt.Sprint(i))
				}
				disks[m.name].stallOnce(8 * time.Second)
				block(m)
				time.Sleep(timing.StepAside(DefaultExpiry) - time.Millisecond)
				if !m.r.Status().Leading {
					t.Error("stepped aside before the limit")
				}
				time.Sleep(asideLimit - timing.StepAside(DefaultExpiry))
				leading := c.leading()
				if len(leading) != 1 || leading[0] == m.name {
					t.Fatalf("%v after the stall of %s began, %v lead", asideLimit, m.name, leading)
				}
				next := c.members[leading[0]]
				if s, l := m.r.Status(), <-m.r.Leadership(); l.Leading || cmp.Or(s.Leader, s.Successor) != next.name {
					t.Errorf("the stalled server says %+v, leader %q, successor %q", l, s.Leader, s.Successor)
				}
				if _, err := m.r.Propose([]byte("late")); !errors.Is(err, ErrNotLeader) {
					t.Errorf("a command for the stalled server: %v", err)
				}
				c.propose(next, "during")
				term := next.r.Status().Term

				time.Sleep(10 * time.Second)
				c.propose(next, "after")
				c.agree(next.tape.got())
				if s := m.r.Status(); s.Failed != nil || s.Leader != next.name || s.Term != term {
					t.Errorf("afterwards: failed %v, follows %q in term %d, want term %d", s.Failed, s.Leader, s.Term, term)
				}
			})
		})
	}
}

// TestAside_NewLeaderStalls: the first entry of a term is not sent ahead, so the votes show that the other disks work.
func TestAside_NewLeaderStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := slowDisks{}
		c := newCluster(t, 3, disks.tune)
		defer c.close()
		m := c.settledLeader()
		next, other := c.others(m)[0], c.others(m)[1]
		disks[next.name].delay.Store(new(func() time.Duration {
			if next.r.leads() {
				return 8 * time.Second
			}
			return 0
		}))
		must(t, m.r.TransferLeadership(t.Context(), other.name))
		time.Sleep(asideLimit)
		if leading := c.leading(); len(leading) != 1 || leading[0] == next.name {
			t.Errorf("%s is stalled, and %v lead", next.name, leading)
		}
		time.Sleep(8 * time.Second)
	})
}

// TestAside_NoSuccessor: a leader that the others cannot replace stays, and is confirmed during its write.
func TestAside_NoSuccessor(t *testing.T) {
	for name, x := range map[string]struct{ servers, down int }{
		"lone server": {1, 0}, "one of three is down": {3, 1}, "two of five are down": {5, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disks := slowDisks{}
				c := newCluster(t, x.servers, disks.tune)
				defer c.close()
				m := c.settledLeader()
				for _, o := range c.others(m)[:x.down] {
					c.kill(o.name)
				}
				before := m.r.leadershipNow()
				disks[m.name].stallOnce(8 * time.Second)
				f, err := m.r.Propose([]byte("stalled"))
				must(t, err)
				for range 7 {
					time.Sleep(800 * time.Millisecond)
					ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
					must(t, m.r.VerifyLeader(ctx))
					cancel()
				}
				if _, _, err := f.Wait(t.Context()); err != nil || m.r.leadershipNow() != before {
					t.Errorf("the command: %v; leadership %+v, was %+v", err, m.r.leadershipNow(), before)
				}
			})
		})
	}
}

// TestAside_CutOffLeaderIsNotConfirmed: a write in progress is no reason to do without a majority.
func TestAside_CutOffLeaderIsNotConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := slowDisks{}
		c := newCluster(t, 3, disks.tune)
		defer c.close()
		m := c.settledLeader()
		disks[m.name].stallOnce(8 * time.Second)
		_, err := m.r.Propose([]byte("stalled"))
		must(t, err)
		time.Sleep(100 * time.Millisecond)
		c.wire.isolate(m.name, c.others(m)[0].name, c.others(m)[1].name)
		time.Sleep(time.Millisecond)
		if err := m.r.VerifyLeader(t.Context()); err == nil {
			t.Error("confirmed without an answer of another server")
		}
	})
}

// TestAside_AllDisksSlow: no other server would do better, so there is no election.
func TestAside_AllDisksSlow(t *testing.T) {
	for _, x := range [][2]int{{550, 550}, {100, 800}, {2000, 2000}, {1000, 4000}} {
		t.Run(fmt.Sprintf("%d to %d ms", x[0], x[1]), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disks := slowDisks{}
				c := newCluster(t, 3, disks.tune)
				defer c.close()
				m := c.settledLeader()
				before := m.r.leadershipNow()
				for i, p := range c.peers {
					rnd := replicatest.Rand(t, proctest.FirstSeed(t, 1), uint64(i))
					disks[p.Name].delay.Store(new(func() time.Duration {
						return time.Duration(x[0]+rnd.IntN(x[1]-x[0]+1)) * time.Millisecond
					}))
				}
				stop := c.keepProposing()
				time.Sleep(time.Minute)
				if committed, now := stop(), m.r.leadershipNow(); now != before || committed < 60_000/(2*x[1]) {
					t.Errorf("%d commands in a minute; leadership %+v, was %+v", committed, now, before)
				}
				disks.heal()
			})
		})
	}
}

// TestAside_SlowServerStaysStandby: while a healthy server can lead, one whose disk stays slow does not, neither by a
// hand-over nor by an election.
func TestAside_SlowServerStaysStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := slowDisks{}
		c := newCluster(t, 5, disks.tune)
		defer c.close()
		defer disks.heal()
		sick := c.settledLeader()
		disks[sick.name].slowBy(600 * time.Millisecond)
		_, err := sick.r.Propose([]byte("slow"))
		must(t, err)
		for round := range proctest.Size(4, 12) {
			time.Sleep(10 * time.Second) // the slow one has all entries again
			m := c.leader()
			if m == sick {
				t.Fatalf("round %d: the slow server leads", round)
			}
			time.Sleep(2 * time.Second)
			term := m.r.Status().Term
			if round%2 == 0 {
				must(t, m.r.TransferLeadership(t.Context()))
			} else {
				c.kill(m.name)
			}
			time.Sleep(200 * time.Millisecond)
			if leading := c.leading(); len(leading) != 1 || c.members[leading[0]].r.Status().Term != term+1 {
				t.Fatalf("round %d: %v lead soon after term %d", round, leading, term)
			}
			if m.r == nil {
				c.start(m.name)
			}
		}
	})
}

// TestAside_SuccessorFails: the leader tries again when the successor does not get its message.
func TestAside_SuccessorFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := slowDisks{}
		var asked atomic.Int32
		c := newCluster(t, 3, func(cfg *Config) {
			disks.tune(cfg)
			cfg.hooks.send = func(_ string, rpc any) error {
				if _, ok := rpc.(*raft.TimeoutNowRequest); ok && asked.Add(1) == 1 {
					return errNoRoute
				}
				return nil
			}
		})
		defer c.close()
		m := c.settledLeader()
		disks[m.name].stallOnce(8 * time.Second)
		_, err := m.r.Propose([]byte("stalled"))
		must(t, err)
		time.Sleep(asideLimit + DefaultTransferContact)
		if leading := c.leading(); len(leading) != 1 || leading[0] == m.name || asked.Load() != 2 {
			t.Errorf("%v lead after %d requests of %s", leading, asked.Load(), m.name)
		}
		time.Sleep(8 * time.Second)
	})
}

// TestTransfer_SuccessorDoesNotAnswer: commands wait for one election, not for the timeout of the request to stand.
func TestTransfer_SuccessorDoesNotAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c *cluster
		c = newCluster(t, 3, func(cfg *Config) {
			from := cfg.Server
			cfg.hooks.send = func(to string, rpc any) error {
				if _, ok := rpc.(*raft.TimeoutNowRequest); ok {
					c.wire.isolate(to, from)
				}
				return nil
			}
		})
		defer c.close()
		m := c.settledLeader()
		began := time.Now()
		if err := m.r.TransferLeadership(t.Context()); err == nil {
			t.Error("handed over to a server out of reach")
		}
		c.propose(m, "next")
		if took := time.Since(began); took > DefaultElectionTimeout+100*time.Millisecond {
			t.Errorf("commands waited for %v", took)
		}
	})
}

// TestAside_StalledServerIsOnlyHeard: until it has stored the new term, the answers of the former leader are a sign of life, but
// neither confirm the new leader nor show a log.
func TestAside_StalledServerIsOnlyHeard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := slowDisks{}
		c := newCluster(t, 3, disks.tune)
		defer c.close()
		m := c.settledLeader()
		disks[m.name].stallOnce(8 * time.Second)
		_, err := m.r.Propose([]byte("stalled"))
		must(t, err)
		stalled := m.r.raft.LastIndex() + 1
		time.Sleep(5 * time.Second)
		next := c.leaderBut(m)
		check := func(writing bool) {
			t.Helper()
			for _, p := range next.r.Status().Peers {
				if p.Name == m.name && (p.LastContact < 0 || p.LastContact > DefaultTransferContact || p.Counts == writing) {
					t.Errorf("writing: %v; the new leader knows %+v", writing, p)
				}
			}
			if end, shown := next.r.ShownLog(m.name); shown == writing || shown && end.Index != stalled {
				t.Errorf("writing entry %d: %v; log shown: %v, %+v", stalled, writing, shown, end)
			}
		}
		check(true)
		time.Sleep(4 * time.Second)
		check(false)
	})
}

// TestAside_FullDisk: a leader whose write finds no free space has a successor at once, not after the followers' timeout.
func TestAside_FullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logs, _ := faultyCluster(t, nil)
		defer c.close()
		m := c.settledLeader()
		term := m.r.Status().Term
		logs[m.name].err.Store(new(error(syscall.ENOSPC)))
		_, err := m.r.Propose([]byte("no space"))
		must(t, err)
		time.Sleep(50 * time.Millisecond)
		if leading := c.leading(); len(leading) != 1 || c.members[leading[0]].r.Status().Term != term+1 {
			t.Errorf("%v lead after the disk of %s has become full in term %d", leading, m.name, term)
		}
		logs[m.name].err.Store(nil)
	})
}

// TestAside_ConfirmationsDoNotPileUp: raft's heartbeats stop if its queue of confirmations is full during a write.
func TestAside_ConfirmationsDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := slowDisks{}
		c := newCluster(t, 3, disks.tune)
		defer c.close()
		m := c.settledLeader()
		c.kill(c.others(m)[0].name)
		for range 4 { // one write follows the other
			disks[m.name].stallOnce(8 * time.Second)
			_, err := m.r.Propose([]byte("stalled"))
			must(t, err)
			for began := time.Now(); time.Since(began) < 7500*time.Millisecond; time.Sleep(time.Millisecond) {
				must(t, m.r.VerifyLeader(within(t, time.Second)))
			}
		}
		time.Sleep(8 * time.Second)
		must(t, m.r.VerifyLeader(within(t, time.Millisecond)))
	})
}
