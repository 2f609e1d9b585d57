package plock

import (
	"testing"
	"time"

	"lock_gulmd/proto/spans"
	"lock_gulmd/server/gulmtest"
)

// The closing node is a hundred times slower than the one that asks.
func TestRefusal_SlowClose(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*machine) {
		a, b := m[0].process(100), m[1].process(100)
		share(t, m, 7)
		m[0].setDelay(150 * time.Millisecond)
		m[1].setDelay(1500 * time.Microsecond)
		for round := range 6 {
			a.want(t, 7, firstByte, granted)
			if round == 3 {
				b.want(t, 7, firstByte, tryAgain)
				time.Sleep(11 * time.Second)
			}
			a.close(7)
			if round%2 == 0 {
				b.wantNoConflict(t, 7, firstByte)
			}
			b.want(t, 7, firstByte, granted)
			b.want(t, 7, spans.New(0, 0, spans.Nothing), granted)
		}
	})
}

// refusedWithin fails unless F_SETLK fails with EAGAIN within so much simulated time.
func (p *process) refusedWithin(t *testing.T, limit time.Duration) {
	t.Helper()
	began := time.Now()
	p.want(t, 7, firstByte, tryAgain)
	if took := time.Since(began); took > limit {
		t.Fatalf("refused after %v, want %v at most", took, limit)
	}
}

// A program that polls for a lock waits for a slow close only the first time.
func TestRefusal_Polling(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*machine) {
		a, b := m[0].process(100), m[1].process(100)
		share(t, m, 7)
		m[1].setDelay(time.Millisecond)
		a.want(t, 7, firstByte, granted)
		b.refusedWithin(t, 300*time.Millisecond)
		for range 30 {
			time.Sleep(500 * time.Millisecond)
			b.refusedWithin(t, 100*time.Millisecond)
		}
	})
}

// The closes of the same node keep their order, so there is nothing to wait for.
func TestRefusal_SameNode(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*machine) {
		m[0].setDelay(time.Millisecond)
		m[0].process(100).want(t, 7, firstByte, granted)
		m[0].process(101).refusedWithin(t, 100*time.Millisecond)
	})
}
