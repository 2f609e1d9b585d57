package election

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// TestCrew_BlockedFunctionDelaysNoOther: a heartbeat must be served while entries wait for the disk. The bubble fails if a
// goroutine outlives stop.
func TestCrew_BlockedFunctionDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		defer close(stop)
		c := newCrew(stop)
		for _, count := range []int32{2, 5, 3} { // new goroutines, both kinds, kept ones
			var started atomic.Int32
			release := make(chan struct{})
			for range count {
				c.run(func() {
					started.Add(1)
					<-release
				})
			}
			synctest.Wait()
			if got := started.Load(); got != count {
				t.Errorf("%d of %d functions run", got, count)
			}
			close(release)
			synctest.Wait()
		}
	})
}
