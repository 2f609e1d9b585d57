//go:build e2e

package replica

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/storage"
)

// peerOf returns what one server knows of another.
func peerOf(m, other *member) (peer PeerStatus) {
	for _, p := range m.r.Status().Peers {
		if p.Name == other.name {
			peer = p
		}
	}
	return peer
}

// staysHeard fails unless a leader hears a server for a minute, with pauses far below the expiry time.
func (c *cluster) staysHeard(leader, other *member) {
	c.t.Helper()
	for i := range proctest.Size(40, 120) {
		c.propose(leader, fmt.Sprint(i))
		time.Sleep(500 * time.Millisecond)
		if age := peerOf(leader, other).LastContact; age < 0 || age > time.Second {
			c.t.Fatalf("after %d commands %s has heard %s %v ago", i, leader.name, other.name, age)
		}
	}
}

// The master fences a server that it does not hear.
func TestFullDisk_ServerIsHeard(t *testing.T) {
	for _, who := range []string{"standby", "master", "restarted standby", "standby of a new master"} {
		t.Run(who, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, full := fullCluster(t, 5)
				defer c.close()
				m := c.leader()
				hit := c.others(m)[0]
				if who == "master" {
					hit = m
				}
				full[hit.name].Store(true)
				_, err := m.r.Propose([]byte("a"))
				must(t, err)
				time.Sleep(100 * time.Millisecond)
				switch who {
				case "restarted standby":
					c.kill(hit.name)
					c.start(hit.name)
					time.Sleep(5 * time.Second) // raft's pause after failed heartbeats
				case "standby of a new master":
					c.kill(m.name)
				}

				m = c.leaderBut(hit)
				c.staysHeard(m, hit)
				if p := peerOf(m, hit); !p.Space.Full() || p.Space.Free != 0 || p.Space.Needed != guard.RoomNeeded || p.Counts {
					t.Errorf("the master knows %+v", p)
				}
				if s := hit.r.Status(); !s.Space.Full() || s.Leader != m.name || s.Arbitrating() {
					t.Errorf("%s leads, the server with the full disk knows %+v", m.name, s)
				}

				full[hit.name].Store(false)
				time.Sleep(3 * roomPoll)
				if p := peerOf(m, hit); p.Space.Level != SpaceOK || !p.Counts || p.MatchIndex != m.r.Status().LastIndex {
					t.Errorf("with free space the master knows %+v", p)
				}
			})
		})
	}
}

// A leader that can commit nothing must not stay: it would propose to expire nodes whose requests wait for it.
func TestFullDisk_IsNoPartOfAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, full := fullCluster(t, 3)
		defer c.close()
		m := c.leader()
		first, second := c.others(m)[0], c.others(m)[1]
		full[first.name].Store(true)
		c.propose(m, "a")
		time.Sleep(time.Second)
		must(t, m.r.VerifyLeader(t.Context()))
		if err := m.r.TransferLeadership(t.Context(), second.name); !errors.Is(err, ErrTransferRefused) {
			t.Errorf("handing over to a full disk: %v", err)
		}

		full[second.name].Store(true)
		_, err := m.r.Propose([]byte("b"))
		must(t, err)
		time.Sleep(5 * time.Second)
		for range 60 {
			if s := m.r.Status(); s.Leading || s.Quorate || !peerOf(m, first).Space.Full() || !peerOf(m, second).Space.Full() {
				t.Fatalf("with two full disks the third server knows %+v", s)
			}
			time.Sleep(time.Second)
		}

		full[first.name].Store(false)
		c.propose(c.leader(), "c")
	})
}

// A quota does not show in the free space. The server must not count again until it is raised.
func TestFullDisk_Quota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var exceeded atomic.Bool
		c := newCluster(t, 1, func(cfg *Config) { cfg.FailWrites(failIf(&exceeded, syscall.EDQUOT)) })
		defer c.close()
		m := c.leader()
		exceeded.Store(true)
		_, err := m.r.Propose([]byte("a"))
		must(t, err)
		term := m.r.Status().Term
		for range 100 {
			time.Sleep(300 * time.Millisecond)
			if s := m.r.Status(); !s.Space.Full() || s.Term != term {
				t.Fatalf("over its quota the server knows %+v", s)
			}
		}
		exceeded.Store(false)
		c.propose(c.leader(), "b")
	})
}

func TestFullDisk_SnapshotDoesNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, full := fullCluster(t, 3)
		defer c.close()
		m := c.leader()
		hit := c.others(m)[0]
		c.stop(hit.name)
		c.propose(m, "a")
		c.propose(m, "b")
		must(t, m.r.raft.Snapshot().Error())
		must(t, m.r.disk.Log.DeleteRange(1, m.r.raft.LastIndex()-1))
		for i := range logCache {
			c.propose(m, fmt.Sprint(i))
		}

		full[hit.name].Store(true)
		c.start(hit.name)
		time.Sleep(15 * time.Second)
		c.staysHeard(m, hit)
		if p := peerOf(m, hit); !p.Space.Full() || p.Space.Needed <= guard.RoomNeeded {
			t.Errorf("the master knows %+v", p)
		}
		full[hit.name].Store(false)
		c.agree(m.tape.got())
	})
}

func TestSpace_ReachesTheMasterBeforeTheDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now atomic.Pointer[Space]
		now.Store(&Space{})
		c := newStoredCluster(t, LogStoreWAL, func(cfg *Config) {
			cfg.WarnFree = DefaultWarnFree
			cfg.hooks.faults = func(d *disk.Disk) { d.Free = func() (Space, error) { return *now.Load(), nil } }
		})
		defer c.close()
		m := c.leader()
		for _, want := range []Space{
			{Level: SpaceOK, Free: DefaultWarnFree, Inodes: storage.WarnInodes},
			{Level: SpaceLow, Free: DefaultWarnFree - 1, Inodes: storage.WarnInodes},
			{Level: SpaceLow, Free: DefaultWarnFree, Inodes: storage.WarnInodes - 1},
			{Level: SpaceOK, Free: 1 << 40, Inodes: math.MaxUint64},
		} {
			now.Store(&Space{Free: want.Free, Inodes: want.Inodes})
			time.Sleep(2 * roomPoll)
			for _, p := range m.r.Status().Peers {
				if p.Space != want || p.Dir != c.dataDir(p.Name) {
					t.Errorf("%s has %+v in %s, want %+v", p.Name, p.Space, p.Dir, want)
				}
			}
		}

		gone := c.others(m)[0]
		c.stop(gone.name)
		time.Sleep(guard.PeerSpaceLimit + time.Second)
		if p := peerOf(m, gone); p.Space != (Space{}) {
			t.Errorf("a stopped server has %+v", p.Space)
		}
	})
}
