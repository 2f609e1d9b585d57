//go:build e2e

package replica

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
)

// breakConnections ends all connections of a server, which goes on. New ones are accepted at once.
func (c *cluster) breakConnections(m *member) {
	c.wire.mu.Lock()
	defer c.wire.mu.Unlock()
	for _, l := range c.wire.layers {
		l.mu.Lock()
		for _, conn := range l.conns {
			if w := conn.(*wireConn); w.from == m.name || w.to == m.name {
				go w.Close()
			}
		}
		l.mu.Unlock()
	}
}

// TestSucceed_KilledLeaderIsReplacedAtOnce: no timer has to expire.
func TestSucceed_KilledLeaderIsReplacedAtOnce(t *testing.T) {
	for _, n := range []int{3, 4, 5} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, n, nil)
			defer c.close()
			for range proctest.Size(2, 3) {
				m := c.leader()
				time.Sleep(10 * time.Second)
				c.propose(m, "before")
				killed := time.Now()
				var kill sync.WaitGroup
				kill.Go(func() { c.kill(m.name) })
				c.leaderBut(m)
				if took := time.Since(killed); took > 100*time.Millisecond {
					t.Errorf("%d servers: another leader after %v", n, took)
				}
				time.Sleep(10 * time.Second)
				kill.Wait()
				c.start(m.name)
			}
		})
	}
}

// TestSucceed_BrokenConnectionsElectNoOtherLeader: the leader answers, so it stays.
func TestSucceed_BrokenConnectionsElectNoOtherLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		time.Sleep(proctest.Size(20*time.Second, time.Minute))
		term := m.r.Status().Term
		for range proctest.Size(10, 50) {
			c.breakConnections(m)
			time.Sleep(time.Second)
		}
		if s := m.r.Status(); !s.Leading || s.Term != term {
			t.Errorf("term %d became %d, %s leads", term, s.Term, s.Leader)
		}
	})
}

// TestSucceed_LateCandidateForgetsItsLeader: two servers stand for election in one term. raft keeps the
// one that loses a candidate until its timer ends, and lets it name the other one as its leader. It must
// still help to elect the next one when that leader is gone before the timer ends, also if the disk of the
// third server has forgotten entries.
func TestSucceed_LateCandidateForgetsItsLeader(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		tried := 0
		for round := 0; round < 20 && tried < proctest.Size(2, 20); round++ {
			synctest.Test(t, func(t *testing.T) {
				c := doubtCluster(t, 3, nil)
				defer c.close()
				if winner, late := c.lateCandidate(); late != nil {
					tried++
					c.replaceLate(winner, late, forgets)
				}
			})
		}
		if tried == 0 {
			t.Error("no candidate had a leader")
		}
	}
}

// A server that names a dead leader shows a master in its status, and rejects the recovery of the cluster.
func TestSucceed_LoneCandidateForgetsItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		var winner, late *member
		for try := 0; late == nil || late.r.Status().Leader != winner.name; try++ {
			if try == 100 {
				t.Fatal("no candidate had a leader")
			}
			winner, late = c.lateCandidate()
		}
		if err := late.r.mayRecover(false); err == nil {
			t.Error("a recovery may begin beside a leader")
		}
		c.wire.isolate(late.name, "lk1", "lk2", "lk3")
		time.Sleep(5 * time.Second)
		if leader, err := late.r.Status().Leader, late.r.mayRecover(false); leader != "" || err != nil {
			t.Errorf("the leader is %q; recovery: %v", leader, err)
		}
	})
}

// lateCandidate lets two servers stand for election at once, and returns the leader, and the other one if it
// is a candidate still.
func (c *cluster) lateCandidate() (winner, late *member) {
	old := c.leader()
	time.Sleep(10 * time.Second)
	for _, m := range c.others(old) {
		go m.r.transport.Ask(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: m.r.transport.Header()}})
	}
	time.Sleep(20 * time.Millisecond)
	winner = c.leader()
	for _, m := range c.others(winner) {
		if m.r.Status().Candidate {
			late = m
		}
	}
	return winner, late
}

// replaceLate ends a leader when its late candidate lacks an entry, and waits for the next leader.
func (c *cluster) replaceLate(winner, late *member, forgets bool) {
	c.wire.isolate(late.name, "lk1", "lk2", "lk3")
	limit := 5 * time.Second
	if forgets {
		witness := c.others(winner)[0]
		if witness == late {
			witness = c.others(winner)[1]
		}
		c.powerCut(witness.name, 1)
		c.start(witness.name)
		limit = 2 * late.r.cfg.Expiry()
	} else {
		c.propose(winner, "not known to the candidate")
	}
	c.kill(winner.name)
	c.wire.heal()

	began := time.Now()
	c.leaderBut(winner)
	if took := time.Since(began); took > limit {
		c.t.Errorf("another leader after %v", took)
	}
}
