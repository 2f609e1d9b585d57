//go:build e2e

package replica

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
)

// raft waits longer after each failed request, up to 10 s.
func TestStandby_GetsEntriesAsSoonAsItIsBack(t *testing.T) {
	for away := 30 * time.Second; away < 40*time.Second; away += proctest.Size(6*time.Second, 3*time.Second) {
		for _, needsSnapshot := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := newLagging(t, inMemory)
				defer c.close()
				c.crash(c.lag.name)
				if needsSnapshot {
					c.outrun()
				}
				time.Sleep(away)
				c.start(c.lag.name)
				time.Sleep(time.Second)
				c.crash(c.third.name)

				began := time.Now()
				c.commit(1)
				if took := time.Since(began); took > 500*time.Millisecond {
					t.Errorf("back after %v, needs a snapshot: %v; a commit took %v", away, needsSnapshot, took)
				}
			})
		}
	}
}

// raft does not look at the term in the answer to a heartbeat, so only a request with entries can depose a leader.
func TestLeader_StepsDownForANewerTermAfterFailedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var noEntries, noElection atomic.Bool
		c := newStoredCluster(t, inMemory, func(cfg *Config) {
			cfg.hooks.send = func(_ string, rpc any) error {
				if _, appends := rpc.(*raft.AppendEntriesRequest); appends && !isHeartbeat(rpc) && noEntries.Load() || !appends && noElection.Load() {
					return errors.New("lost")
				}
				return nil
			}
		})
		defer c.close()
		lead := c.leader()
		c.propose(lead, "before")
		noEntries.Store(true)
		noElection.Store(true)
		for _, standby := range c.others(lead) {
			vote := &raft.RequestVoteRequest{RPCHeader: standby.r.transport.Header(), Term: lead.r.Status().Term + 1, LeadershipTransfer: true}
			standby.r.transport.Ask(raft.RPC{Command: vote}) // rejected, but it raises the term
		}
		time.Sleep(500 * time.Millisecond)

		noEntries.Store(false)
		time.Sleep(3 * time.Second)
		if lead.r.Status().Leading {
			t.Errorf("still the leader of term %d, although another server has term %d", lead.r.Status().Term, c.others(lead)[0].r.Status().Term)
		}
		noElection.Store(false)
		c.propose(c.leader(), "after")
	})
}

// The farther standby is always a little behind the commit index of the moment.
func TestStandby_RegainsItsVoteUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var far sync.Map
		c := newStoredCluster(t, inMemory, func(cfg *Config) {
			cfg.hooks.send = func(to string, rpc any) error {
				delay := 10 * time.Millisecond
				if _, is := far.Load(to); is {
					delay *= 3
				}
				if _, entries := rpc.(*raft.AppendEntriesRequest); entries && !isHeartbeat(rpc) {
					time.Sleep(delay)
				}
				return nil
			}
		})
		defer c.close()
		lead := c.leader()
		standby := c.others(lead)[0]
		far.Store(standby.name, true)
		c.propose(lead, "before")
		c.cutPower(standby.name)
		c.propose(lead, "missed")
		committed := lead.r.Status().CommitIndex

		c.start(standby.name)
		for began := time.Now(); standby.r.Status().Doubtful; {
			if time.Since(began) > 3*time.Second {
				t.Fatalf("still doubtful: %s", standby.r.Status().DoubtReason)
			}
			c.propose(lead, "load")
		}
		if has := standby.r.Status().LastIndex; has < committed {
			t.Errorf("trusted with %d entries, %d were committed before its start", has, committed)
		}
	})
}
