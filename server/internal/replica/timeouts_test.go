//go:build e2e

package replica

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/election"
)

func TestTimeouts_FollowTheRoleTheDisksAndTheExpiryTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var expiry atomic.Int64
		expiry.Store(int64(time.Minute))
		c := newCluster(t, 3, func(cfg *Config) { cfg.Expiry = func() time.Duration { return time.Duration(expiry.Load()) } })
		defer c.close()
		m := c.settledLeader()
		expiry.Store(int64(DefaultExpiry))
		if time.Sleep(2 * time.Second); m.r.pace.Lease() > DefaultExpiry/2 {
			t.Errorf("the lease of %v would let an outage expire the nodes", m.r.pace.Lease())
		}
		follower := c.others(m)[0].r
		if got := follower.raft.ReloadableConfig().HeartbeatTimeout; got != follower.pace.Patience() {
			t.Errorf("raft gives a leader up after %v, want %v", got, follower.pace.Patience())
		}
		m.r.pace.NoteVoteWrite(time.Second)
		time.Sleep(time.Second)
		if got := m.r.raft.ReloadableConfig(); got.HeartbeatTimeout != DefaultLeaderLease || got.ElectionTimeout < 5*time.Second {
			t.Errorf("after a slow vote the leader has %+v", got)
		}
	})
}

// raft derives the rate of its heartbeats from that timeout.
func TestTimeouts_SuccessorGivesUpThePatienceOfAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) { cfg.ElectionTimeout = 10 * time.Second })
		defer c.close()
		must(t, c.settledLeader().r.TransferLeadership(t.Context()))
		time.Sleep(time.Second)
		leader := c.leader()
		for _, m := range c.others(nil) {
			want := m.r.pace.Patience()
			if m == leader {
				want = DefaultLeaderLease
			}
			if got := m.r.raft.ReloadableConfig().HeartbeatTimeout; got != want {
				t.Errorf("%s, with leader %s: heartbeat timeout %v, want %v", m.name, leader.name, got, want)
			}
		}
	})
}

func TestSucceed_SilentLeaderIsReplacedBeforeRaftWould(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.settledLeader()
		b, d := c.others(m)[0], c.others(m)[1]
		c.wire.wall(b.name, m.name, syscall.ECONNREFUSED)
		if b.r.succession.Failover.LostLeader(m.name) {
			t.Error("a connected leader is lost because a firewall rejects new connections")
		}
		c.wire.isolate(m.name, b.name, d.name)
		time.Sleep(DefaultHeartbeatTimeout * 3 / 2)
		if !b.r.Status().Leading && !d.r.Status().Leading {
			t.Error("no follower has taken over")
		}
	})
}

func TestElection_LastsAsLongAsALeaderMayBeSilent(t *testing.T) {
	r := &Replica{cfg: Config{}.withDefaults(), pace: &election.Pace{}}
	r.succession = r.newSuccession()
	r.succession.Pace = r.pace
	r.pace.SetExpiry(time.Minute)
	for delay, want := range map[time.Duration]time.Duration{0: DefaultElectionTimeout, time.Second: 3 * time.Second} {
		if r.pace.Adapt(delay); r.Election() != want {
			t.Errorf("with delays of %v it lasts %v, want %v", delay, r.Election(), want)
		}
	}
}

func TestQuorate_LeaderNeedsRecentAnswersOfAMajority(t *testing.T) {
	r := &Replica{cfg: Config{}.withDefaults(), pace: &election.Pace{}}
	for contact, want := range map[time.Duration]bool{0: true, -1: false, 2 * DefaultLeaderLease: false} {
		var s Status
		s.Leading = true
		s.Peers = []PeerStatus{{Voter: true, Self: true, LastContact: -1}, {Voter: true, LastContact: contact}, {Voter: true, LastContact: -1}}
		if got := r.quorate(s); got != want {
			t.Errorf("last contact %v: quorate is %v", contact, got)
		}
	}
}

func TestConfig_DefaultTimeoutsAreNotBelowTheHeartbeatTimeout(t *testing.T) {
	for heartbeat, want := range map[time.Duration]time.Duration{0: time.Second, 5 * time.Second: 5 * time.Second} {
		if c := (Config{HeartbeatTimeout: heartbeat}).withDefaults(); c.ElectionTimeout != want || c.LeaderLease != want {
			t.Errorf("heartbeat timeout %v: election %v and lease %v, want %v", heartbeat, c.ElectionTimeout, c.LeaderLease, want)
		}
	}
}

// The simulations of slow disks rely on it.
func TestDelayWrites_DelaysEntriesTermAndVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cfg Config
		cfg.DelayWrites(func() time.Duration { return time.Second })
		d, err := NewMemory().open()
		must(t, err)
		cfg.hooks.faults(d)
		began := time.Now()
		must(t, d.Log.StoreLogs([]*raft.Log{{Index: 1, Term: 1}}))
		must(t, d.Stable.Set([]byte("vote"), []byte("lk1")))
		must(t, d.Stable.SetUint64([]byte("term"), 1))
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("three writes took %v of simulated time", took)
		}
	})
}
