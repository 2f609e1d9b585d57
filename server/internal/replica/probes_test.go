//go:build e2e

package replica

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/server/internal/replica/succession"
)

func TestProbes_ComeSoonerWhenANodeMissesTheLeader(t *testing.T) {
	probes := map[string]*atomic.Int32{"lk1": {}, "lk2": {}}
	count := func(cfg *Config) {
		own := probes[cfg.Server]
		cfg.ProbeClientPort = func(context.Context, string) error {
			own.Add(1)
			return nil
		}
	}
	withLeader(t, 2, count, func(t *testing.T, c *cluster, leader *member) {
		standby := c.others(leader)[0]
		time.Sleep(10 * succession.ProbePeriod)
		for _, isAsked := range []bool{false, true} {
			probes[standby.name].Store(0)
			if isAsked {
				standby.r.NodeMissesLeader()
			}
			time.Sleep(succession.ProbePeriod)
			if n := probes[standby.name].Load(); (n > 2) != isAsked {
				t.Errorf("a node has asked: %v; %d probes in one period", isAsked, n)
			}
		}
	})
}

func TestProbes_AreRareOnlyWhileAllSucceed(t *testing.T) {
	var probes atomic.Int32
	var closed atomic.Bool
	count := func(cfg *Config) {
		cfg.ProbeClientPort = func(context.Context, string) error {
			if probes.Add(1); closed.Load() {
				return syscall.ECONNREFUSED
			}
			return nil
		}
	}
	withLeader(t, 2, count, func(t *testing.T, _ *cluster, _ *member) {
		for _, c := range []struct {
			closed bool
			rounds int32
		}{{false, 10}, {true, 20}, {false, 10}} {
			closed.Store(c.closed)
			time.Sleep(10 * succession.ProbePeriod)
			probes.Store(0)
			time.Sleep(time.Minute)
			if rounds := probes.Load() / 2; rounds < c.rounds-1 || (!c.closed && rounds > c.rounds+1) {
				t.Errorf("the ports are closed: %v; %d rounds in a minute, want %d", c.closed, rounds, c.rounds)
			}
		}
	})
}

// A successor that needs the vote of that server would not be elected.
func TestDeafLeader_AssumesNoVoteOfADoubtfulServer(t *testing.T) {
	withProbedCluster(t, func(t *testing.T, p *probedCluster) {
		counts := func() bool {
			time.Sleep(10 * succession.ProbePeriod)
			_, ok := p.a.r.succession.Probes.ReachView(p.a.r.leadershipNow()).Reports[p.c.name]
			return ok
		}
		p.propose(p.a, "forgotten")
		p.establish()
		p.closePort(p.a, p.b)
		if !counts() {
			t.Error("a trusted server does not count")
		}
		p.starved.Store(p.c.name, true)
		p.powerCut(p.c.name, 1)
		p.start(p.c.name)
		if counts() {
			t.Error("a doubtful server counts")
		}
	})
}
