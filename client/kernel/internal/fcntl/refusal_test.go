//go:build e2e

package fcntl

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// The closing node is a hundred times slower than the one that asks.
func TestRefusal_SlowClose(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		share(t, m, 7)
		m[0].setDelay(150 * time.Millisecond)
		m[1].setDelay(1500 * time.Microsecond)
		for round := range 6 {
			a.want(t, 7, firstByte, granted)
			b.want(t, 7, firstByte, tryAgain)
			if round%2 == 0 { // the budget refills
				time.Sleep(time.Minute)
			}
			a.close(7)
			if round%2 == 0 {
				b.wantNoConflict(t, 7, firstByte)
			}
			b.want(t, 7, firstByte, granted)
			b.want(t, 7, ranges.NewSpan(0, 0, ranges.Nothing), granted)
		}
	})
}

// refusal returns after how much simulated time F_SETLK fails with EAGAIN.
func (p *process) refusal(t *testing.T) time.Duration {
	t.Helper()
	began := time.Now()
	p.want(t, 7, firstByte, tryAgain)
	return time.Since(began)
}

// A program that polls for a minute waits for a slow close five times at first, and then every ten seconds.
func TestRefusal_Polling(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		share(t, m, 7)
		m[1].setDelay(time.Millisecond)
		a.want(t, 7, firstByte, granted)
		slow := 0
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Second) {
			if b.refusal(t) >= slowClose {
				slow++
			}
		}
		if slow < 8 || slow > 11 {
			t.Errorf("%d refusals have waited for a slow close, want 8 to 11", slow)
		}
	})
}

// The closes of the same node keep their order, so there is nothing to wait for.
func TestRefusal_SameNode(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		m[0].setDelay(time.Millisecond)
		m[0].process(100).want(t, 7, firstByte, granted)
		if took := m[0].process(101).refusal(t); took >= slowClose {
			t.Errorf("refused after %v", took)
		}
	})
}

// Otherwise the conflict would be reported as an outage.
func TestRefusal_EndsBeforeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := New(Config{Timeout: 100 * time.Millisecond}), time.Now()
		s.refusals.confirm(0, target{}, func() bool { return true }, func() bool { return false })
		if took := time.Since(began); took == 0 || took > s.cfg.Timeout/2 {
			t.Errorf("confirmed after %v", took)
		}
	})
}
