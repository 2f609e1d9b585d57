//go:build e2e

package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
)

// unsavedFiles fails each write, and endlessLog each question about its ends.
type (
	unsavedFiles struct{ storage.SmallFiles }
	endlessLog   struct{ storage.Log }
)

func (unsavedFiles) Save(string, []byte) error { return syscall.EIO }
func (endlessLog) FirstIndex() (uint64, error) { return 0, syscall.EIO }
func (endlessLog) LastIndex() (uint64, error)  { return 0, syscall.EIO }

func TestRegistry_BeginStopsAtTheFirstError(t *testing.T) {
	for _, failing := range []string{"", "identity", "snapshot"} {
		u := newUsedDisk(t)
		r, err := roster.NewRegistry(u.cfg.forRoster(), u.Disk, u.id, u.standing)
		must(t, err)
		if failing == "identity" {
			u.Files.Inner = unsavedFiles{u.Files.Inner}
		}
		err = r.Begin(Roster{Cluster: "new"}, 9, func() error { return map[string]error{"snapshot": syscall.EIO}[failing] })
		if begun := r.Roster().Cluster == "new"; begun != (failing == "") || begun != (err == nil) {
			t.Errorf("failing part %q: begun: %v, %v", failing, begun, err)
		}
	}
}

func TestUnreadableLog_IsNotTakenForAnEmptyOne(t *testing.T) {
	u := newUsedDisk(t)
	good := u.Log
	r := &Replica{cfg: u.cfg, disk: u.Disk, id: u.id}
	u.id.Bootstrapped, u.id.Roster.Version = false, 0
	conf := raft.DefaultConfig()
	conf.LocalID = "lk1"
	resume := func() error { return r.resumeFounding(conf, good, u.Stable, u.Snaps) }
	read := func() error { return r.Commands(1, func(uint64, []byte) error { return nil }) }
	must(t, errors.Join(resume(), read()))

	u.Log = endlessLog{good}
	if resumed, read := resume(), read(); !errors.Is(resumed, syscall.EIO) || !errors.Is(read, syscall.EIO) {
		t.Errorf("bootstrap: %v; recovery: %v", resumed, read)
	}
	delete(u.mem.data.Logs, 5)
	if u.Log = good; read() == nil {
		t.Error("a recovery skips an unreadable entry")
	}
	conf.LocalID = ""
	if resume() == nil {
		t.Error("an error of raft's bootstrap is ignored")
	}
}

// unreadFiles fails each read, and unreadVote the first one of the vote's term.
type (
	unreadFiles struct{ storage.SmallFiles }
	unreadVote  struct {
		raft.StableStore
		failed bool
	}
)

func (unreadFiles) Remove(string) error         { return nil }
func (unreadFiles) Load(string) ([]byte, error) { return nil, syscall.EIO }

func (s *unreadVote) GetUint64(key []byte) (uint64, error) {
	if string(key) == storage.VoteTermKey && !s.failed {
		s.failed = true
		return 0, syscall.EIO
	}
	return s.StableStore.GetUint64(key)
}

func TestOpen_FailsOnAReadError(t *testing.T) {
	for what, fault := range map[string]func(*disk.Disk){
		"vote":              func(d *disk.Disk) { d.Stable = &unreadVote{StableStore: d.Stable} },
		"membership record": func(d *disk.Disk) { d.Member.Files = unreadFiles{d.Member.Files} },
	} {
		withLeader(t, 1, nil, func(t *testing.T, c *cluster, m *member) {
			c.stop(m.name)
			c.tune = func(cfg *Config) { cfg.hooks.faults = fault }
			if _, err := c.open(m.name); !errors.Is(err, syscall.EIO) {
				t.Errorf("unreadable %s: %v", what, err)
			}
		})
	}
}

// TestWriteErrors_rebootedServerCountsInstead: the faulty server stores nothing, but answers heartbeats and votes. It would keep a leader
// in office that can commit nothing, so that the rebooted one could never catch up.
func TestWriteErrors_rebootedServerCountsInstead(t *testing.T) {
	for name, x := range map[string]struct {
		servers, missed        int
		heartbeat, lease, down time.Duration
	}{
		"entries":            {servers: 3},
		"snapshots":          {servers: 3, missed: 100},
		"two of five reboot": {servers: 5},
		"late elections":     {servers: 3, heartbeat: 3 * time.Second},
		// The leader loses its lease at each restart, and would be elected again by the faulty server.
		"slow restarts":             {servers: 3, down: 900 * time.Millisecond},
		"restarts within an expiry": {servers: 3, down: 4500 * time.Millisecond},
		"four servers":              {servers: 4, down: 900 * time.Millisecond},
		"five servers":              {servers: 5, down: 900 * time.Millisecond},
		"long lease":                {servers: 3, lease: 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				broken := map[string]*atomic.Bool{"lk1": {}, "lk2": {}, "lk3": {}, "lk4": {}, "lk5": {}}
				c := newCluster(t, x.servers, func(cfg *Config) {
					cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs, cfg.MaxInFlight = 20, time.Second, 16, 8
					cfg.HeartbeatTimeout, cfg.LeaderLease = x.heartbeat, x.lease
					cfg.FailWrites(failIf(broken[cfg.Server], syscall.EIO))
					cfg.DoubtCommand = func(uint64, []string) []byte {
						t.Error("log loss is suspected, although all servers vote")
						return nil
					}
				})
				defer c.close()
				leader := c.leader()
				c.establish()
				faulty, rebooted := c.others(leader)[0], c.others(leader)[1:(1+x.servers)/2]
				c.stop(faulty.name)
				for i := range x.missed {
					c.propose(leader, fmt.Sprint(i))
				}
				time.Sleep(5 * time.Second)

				broken[faulty.name].Store(true)
				c.start(faulty.name)
				c.keepRestarting(faulty, 5*time.Second, 0)
				for _, m := range rebooted {
					c.powerCut(m.name, 0)
				}
				_, err := leader.r.Propose([]byte("b"))
				must(t, err)
				for _, m := range rebooted {
					c.start(m.name)
				}
				c.keepRestarting(faulty, 15*time.Second+3*(x.heartbeat+x.lease+x.down), x.down)
				if s := rebooted[0].r.Status(); s.Doubtful {
					t.Fatalf("the rebooted server has no vote: %s", s.DoubtReason)
				}
				c.propose(c.leaderBut(faulty), "c")
			})
		})
	}
}

// TestWriteErrors_twoFaultyServersOfFive: with their votes, the two sound servers that have not rebooted could win ordinary elections in turn.
func TestWriteErrors_twoFaultyServersOfFive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := map[string]*atomic.Bool{"lk1": {}, "lk2": {}, "lk3": {}, "lk4": {}, "lk5": {}}
		c := newCluster(t, 5, func(cfg *Config) { cfg.FailWrites(failIf(broken[cfg.Server], syscall.EIO)) })
		defer c.close()
		leader := c.leader()
		c.establish()
		faulty, rebooted := c.others(leader)[:2], c.others(leader)[2]
		c.powerCut(rebooted.name, 0)
		for _, m := range faulty {
			broken[m.name].Store(true)
		}
		_, err := leader.r.Propose([]byte("a"))
		must(t, err)
		c.start(rebooted.name)
		for began := time.Now(); rebooted.r.Status().Doubtful; {
			if time.Since(began) > time.Minute {
				t.Fatalf("the rebooted server has no vote: %s", rebooted.r.Status().DoubtReason)
			}
			for _, m := range faulty {
				c.keepRestarting(m, time.Millisecond, 0)
			}
		}
	})
}

// TestWriteErrors_faultyServerStopsWinning: it can store its vote but no entry. After each start it stands before the only other
// server that can win, which has rebooted.
func TestWriteErrors_faultyServerStopsWinning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := map[string]*atomic.Bool{"lk1": {}, "lk2": {}, "lk3": {}}
		c := newCluster(t, 3, func(cfg *Config) { cfg.FailWrites(failIf(broken[cfg.Server], syscall.EIO)) })
		defer c.close()
		rebooted := c.leader()
		c.establish()
		faulty, behind := c.others(rebooted)[0], c.others(rebooted)[1]
		c.stop(behind.name)
		c.propose(rebooted, "a")

		broken[faulty.name].Store(true)
		c.powerCut(rebooted.name, 0)
		c.start(behind.name)
		c.start(rebooted.name)
		c.keepRestarting(faulty, 15*time.Second, 0)
		if got := behind.tape.got(); !slices.Contains(got, "a") {
			t.Errorf("no leader has lasted: the server that was behind has %q", got)
		}
	})
}

// TestSlowWrites_leaderStaysWhileAnotherServerReboots: the slow server needs longer than RPCTimeout for an entry that waits behind another.
func TestSlowWrites_leaderStaysWhileAnotherServerReboots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Value
		c := newCluster(t, 3, func(cfg *Config) {
			cfg.DelayWrites(func() time.Duration {
				if slow.Load() == cfg.Server {
					return 8 * time.Second
				}
				return 0
			})
		})
		defer c.close()
		leader := c.leader()
		c.establish()
		term, rebooted := leader.r.Status().Term, c.others(leader)[1]
		slow.Store(c.others(leader)[0].name)
		c.powerCut(rebooted.name, 0)
		for _, command := range []string{"a", "b"} {
			_, err := leader.r.Propose([]byte(command))
			must(t, err)
			time.Sleep(100 * time.Millisecond)
		}
		c.start(rebooted.name)
		c.awaitTrust()
		slow.Store("")
		if s := leader.r.Status(); !s.Leading || s.Term != term {
			t.Errorf("the leader of term %d is in term %d, and leads: %t", term, s.Term, s.Leading)
		}
	})
}

// keepRestarting starts a server again whenever it has failed and was down for a time. With 0, that is well within a leader's lease.
func (c *cluster) keepRestarting(m *member, length, down time.Duration) {
	for began := time.Now(); time.Since(began) < length; time.Sleep(300 * time.Millisecond) {
		if m.r.hasFailed() {
			c.kill(m.name)
			time.Sleep(down)
			c.start(m.name)
		}
	}
}
