//go:build e2e

package replica

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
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
