//go:build e2e

package replica

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestSucceed_AsksForPromisesOnlyWithoutALeader(t *testing.T) {
	var requests atomic.Int32
	count := func(cfg *Config) {
		cfg.hooks.send = func(_ string, rpc any) error {
			if _, asks := rpc.(*raft.RequestPreVoteRequest); asks {
				requests.Add(1)
			}
			return nil
		}
	}
	withLeader(t, 3, count, func(t *testing.T, c *cluster, leader *member) {
		time.Sleep(5 * time.Second)
		requests.Store(0)
		c.others(leader)[0].r.succession.Failover.ConnectionEnded()
		if time.Sleep(time.Second); requests.Load() != 0 {
			t.Errorf("%d requests beside a leader", requests.Load())
		}
		c.kill(leader.name)
		if c.leaderBut(leader); requests.Load() == 0 {
			t.Error("no requests without a leader")
		}
	})
}

// Its requests for votes show that it runs, although it answers nothing.
func TestProbes_BlameAServerThatOnlyAsksForVotes(t *testing.T) {
	var deaf atomic.Value
	var closed atomic.Bool
	tune := func(cfg *Config) {
		cfg.hooks.send = func(to string, _ any) error {
			if deaf.Load() == to {
				return errNoRoute
			}
			return nil
		}
		cfg.ProbeClientPort = func(_ context.Context, server string) error {
			if closed.Load() && deaf.Load() == server {
				return syscall.ECONNREFUSED
			}
			return nil
		}
	}
	withLeader(t, 3, tune, func(t *testing.T, c *cluster, leader *member) {
		standby := c.others(leader)[0].name
		deaf.Store(standby)
		for _, isClosed := range []bool{false, true} {
			closed.Store(isClosed)
			if time.Sleep(15 * time.Second); leader.r.succession.Probes.CannotReach(standby) != isClosed {
				t.Errorf("the port is closed: %v, but the probes say otherwise", isClosed)
			}
		}
	})
}
