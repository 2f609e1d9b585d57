//go:build e2e

package replica

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestLatencies_ShowALastingDelayOfAnIdleDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 700 * time.Millisecond
		var slowWrites atomic.Int64
		var slowServer atomic.Value
		c := newCluster(t, 3, func(cfg *Config) {
			name := cfg.Server
			cfg.DelayWrites(func() time.Duration {
				if slowServer.Load() == name && slowWrites.Add(-1) >= 0 {
					return slow
				}
				return 0
			})
		})
		defer c.close()
		m := c.settledLeader()
		standby := c.others(m)[0].name
		time.Sleep(syncSamples * syncPeriod)
		slowServer.Store(standby)

		for writes, want := range map[int64]bool{1: false, syncSamples: true} {
			slowWrites.Store(writes)
			shown := false
			for range 3 * syncSamples {
				time.Sleep(syncPeriod)
				shown = shown || m.r.Latencies()[standby].Disk >= slow
			}
			if shown != want {
				t.Errorf("%d slow writes: shown = %v", writes, shown)
			}
			if l := m.r.Latencies()[standby]; l.Disk == 0 || l.Disk >= slow || l.Network == 0 {
				t.Errorf("afterwards: %+v", l)
			}
		}
	})
}

// raft takes overdue heartbeats for answered ones, but they must confirm nothing.
func TestOverdueHeartbeats_ConfirmNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.settledLeader()
		must(t, m.r.VerifyLeader(t.Context()))
		others := c.others(m)
		c.wire.isolate(m.name, others[0].name, others[1].name)
		time.Sleep(time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), m.r.pace.Lease()+100*time.Millisecond)
		defer cancel()
		if m.r.VerifyLeader(ctx) == nil {
			t.Error("a leader without followers was confirmed")
		}
		if m.r.Status().Leading {
			t.Error("it still leads after its lease")
		}
	})
}
