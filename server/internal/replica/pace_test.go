//go:build e2e

package replica

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/replicatest"
)

// TestPace_DelayedMessagesElectNoOtherLeader: servers whose messages are late keep their
// leader, and wait longer for it. When messages are fast again they forget that.
func TestPace_DelayedMessagesElectNoOtherLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		term := m.r.Status().Term
		follower := c.others(m)[0].r

		c.wire.setDelay(400*time.Millisecond, replicatest.Rand(t, proctest.FirstSeed(t, 1), 1))
		time.Sleep(proctest.Size(2*time.Minute, 10*time.Minute))
		if s := m.r.Status(); !s.Leading || s.Term != term || !follower.Status().Quorate {
			t.Errorf("with delayed messages term %d became %d, %s leads", term, s.Term, s.Leader)
		}
		if follower.MasterSilence() <= DefaultHeartbeatTimeout {
			t.Errorf("with delayed messages the leader may be silent for %v", follower.MasterSilence())
		}

		c.wire.setDelay(0, nil)
		time.Sleep(time.Minute)
		if follower.MasterSilence() != DefaultHeartbeatTimeout {
			t.Errorf("a minute later the leader may be silent for %v", follower.MasterSilence())
		}
	})
}

// TestPace_LostLeaderIsReplacedInTurn: the followers do not stand against each other, and
// the first one needs no second attempt if only its log is complete.
func TestPace_LostLeaderIsReplacedInTurn(t *testing.T) {
	seed := proctest.FirstSeed(t, 1)
	rnd := rand.New(rand.NewPCG(seed, 1))
	for i := range proctest.Size(4, 20) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			defer c.close()
			c.leader()
			time.Sleep(time.Duration(rnd.Int64N(int64(time.Minute))))
			m := c.leader()
			c.wire.block(m.name, c.others(m)[i%2].name)
			c.propose(m, "known to one follower")

			lost := time.Now()
			c.wire.isolate(m.name, "lk1", "lk2", "lk3")
			c.leaderBut(m)
			if took := time.Since(lost); took > 1300*time.Millisecond {
				t.Errorf("seed %d: another leader after %v", seed, took)
			}
		})
	}
}

// A calm follower checks its leader less often, which must not delay a failover.
func TestPace_SilenceIsNoticedOnTimeWheneverItBegins(t *testing.T) {
	const check = DefaultHeartbeatTimeout / 20
	for offset := time.Duration(0); offset < 200*time.Millisecond; offset += 25 * time.Millisecond {
		withLeader(t, 2, nil, func(t *testing.T, c *cluster, leader *member) {
			follower := c.others(leader)[0]
			s := follower.r.succession
			time.Sleep(time.Second + offset)
			c.wire.isolate(leader.name, follower.name)
			synctest.Wait()
			time.Sleep(time.Until(s.SightLeader().Heard.Add(DefaultHeartbeatTimeout - time.Millisecond)))
			early := s.Failover.LostLeader(leader.name)
			time.Sleep(check + 2*time.Millisecond)
			if onTime := s.Failover.LostLeader(leader.name); early || !onTime {
				t.Errorf("offset %v: the leader is lost before the timeout: %v, and one check after it: %v", offset, early, onTime)
			}
		})
	}
}

func TestAwaitElected_EndsWithinOneCheckOfAMessage(t *testing.T) {
	withLeader(t, 2, nil, func(t *testing.T, c *cluster, leader *member) {
		follower := c.others(leader)[0].r
		for range 10 {
			time.Sleep(time.Second + 7*time.Millisecond)
			began := time.Now()
			time.AfterFunc(time.Millisecond, func() { c.propose(leader, "news") })
			follower.AwaitElected(t.Context(), began)
			if took := time.Since(began); took > DefaultHeartbeatTimeout/20 {
				t.Errorf("the wait ends after %v", took)
			}
		}
		time.Sleep(time.Second) // for the last proposal
	})
}

func TestPace_SilenceThatEndsCountsAsADelay(t *testing.T) {
	withLeader(t, 2, nil, func(t *testing.T, c *cluster, leader *member) {
		const silence = DefaultHeartbeatTimeout * 2 / 3
		follower := c.others(leader)[0]
		time.Sleep(time.Second)
		before := follower.r.MasterSilence()
		c.wire.block(leader.name, follower.name)
		time.Sleep(silence)
		c.wire.heal()
		time.Sleep(time.Second)
		if after := follower.r.MasterSilence(); before != DefaultHeartbeatTimeout || after < 2*silence {
			t.Errorf("the leader may be silent for %v before, and for %v afterwards", before, after)
		}
	})
}

// Nodes that call during a handover are sent on to that server.
func TestStatus_NamesTheSuccessorUntilItLeads(t *testing.T) {
	withLeader(t, 2, nil, func(t *testing.T, c *cluster, leader *member) {
		c.establish()
		c.wire.setDelay(20*time.Millisecond, replicatest.Rand(t, 1, 1))
		result := make(chan error, 1)
		go func() { result <- leader.r.TransferLeadership(t.Context()) }()
		named := false
		for range 2000 {
			time.Sleep(time.Millisecond)
			named = named || leader.r.Status().Successor == c.others(leader)[0].name
		}
		must(t, <-result)
		if after := leader.r.Status().Successor; !named || after != "" {
			t.Errorf("the successor is named meanwhile: %v, and is %q afterwards", named, after)
		}
	})
}
