//go:build e2e

package replica

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A confirmation gives its place back that way.
func TestRaftCall_ReportsItsEndEvenIfItIsRejected(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, c *cluster, m *member) {
		r := m.r
		call := func(want error) {
			t.Helper()
			var ends atomic.Int32
			err := <-r.startRaftCall(r.raft.VerifyLeader, func() { ends.Add(1) })
			if synctest.Wait(); !errors.Is(err, want) || ends.Load() != 1 {
				t.Errorf("%v, want %v; it has ended %d times", err, want, ends.Load())
			}
		}
		call(nil)
		c.stop(m.name)
		call(ErrStopped)
	})
}

// raft would keep waiting for the servers that had a vote when it was asked, and no heartbeat of a node would be answered again.
func TestVerifyLeader_EndsWhenItsSilentFollowerIsRemoved(t *testing.T) {
	withLeader(t, 3, nil, func(t *testing.T, c *cluster, m *member) {
		first, second := c.others(m)[0], c.others(m)[1]
		c.dismissBy(m, first.name)
		c.kill(second.name)
		time.Sleep(time.Millisecond) // so that its last answer is older than the call
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		verified := make(chan error, 1)
		go func() { verified <- m.r.VerifyLeader(ctx) }()
		if time.Sleep(100 * time.Millisecond); len(verified) > 0 {
			t.Fatalf("one of two servers has the result %v", <-verified)
		}
		must(t, m.r.Remove(ctx, second.name))
		must(t, <-verified)
	})
}
