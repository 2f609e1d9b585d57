//go:build e2e

package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/succession"
)

// withoutLeader returns for how much of the coming time no server leads.
func (c *cluster) withoutLeader(d time.Duration) (none time.Duration) {
	const step = 100 * time.Millisecond
	for range d / step {
		if time.Sleep(step); len(c.leading()) == 0 {
			none += step
		}
	}
	return none
}

// The followers' last writes were fast, since their disks became slow only afterwards, as on shared storage.
func TestAside_AllDisksBecomeSlow(t *testing.T) {
	for _, atBarrier := range []bool{false, true} {
		for _, d := range []time.Duration{600 * time.Millisecond, 2 * time.Second} {
			t.Run(fmt.Sprintf("%v, at a barrier: %v", d, atBarrier), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disks := slowDisks{}
					c := newCluster(t, 3, disks.tune)
					defer c.close()
					defer disks.heal()
					m := c.settledLeader()
					before := m.r.leadershipNow()
					disks[m.name].slowBy(d)
					if atBarrier {
						go func() { _ = m.r.Barrier(context.Background()) }()
					} else {
						_, _ = m.r.Propose([]byte("sent ahead"))
					}
					time.Sleep(100 * time.Millisecond)
					for _, disk := range disks {
						disk.slowBy(d)
					}
					stop := c.keepProposing()
					time.Sleep(30 * time.Second)
					if committed, now := stop(), m.r.leadershipNow(); now != before || committed == 0 {
						t.Errorf("%d commands; leadership %+v, was %+v", committed, now, before)
					}
				})
			})
		}
	}
}

// A vote takes three writes.
func TestElection_OnSlowDisks(t *testing.T) {
	for _, d := range []time.Duration{100 * time.Millisecond, 200 * time.Millisecond, 600 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			disks := slowDisks{}
			c := newCluster(t, 3, disks.tune)
			defer c.close()
			defer disks.heal()
			m := c.settledLeader()
			for _, disk := range disks {
				disk.slowBy(d)
			}
			c.kill(m.name)
			if none, limit := c.withoutLeader(10*time.Second+20*d), 3*time.Second+2*succession.TakeoverWrites*d; none > limit {
				t.Errorf("writes of %v: no leader for %v, want at most %v", d, none, limit)
			}
		})
	}
}

// The successor accepts the request to stand, and then its own disk stalls. Three healthy servers remain.
func TestAside_SuccessorStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := slowDisks{}
		var asked atomic.Bool
		c := newCluster(t, 5, func(cfg *Config) {
			disks.tune(cfg)
			cfg.hooks.send = func(to string, rpc any) error {
				if _, ok := rpc.(*raft.TimeoutNowRequest); ok && asked.CompareAndSwap(false, true) {
					disks[to].stallOnce(9 * time.Second)
				}
				return nil
			}
		})
		defer c.close()
		m := c.settledLeader()
		disks[m.name].stallOnce(9 * time.Second)
		_, _ = m.r.Propose([]byte("stalled"))
		if none := c.withoutLeader(15 * time.Second); none > 2*time.Second {
			t.Errorf("no leader for %v", none)
		}
	})
}
