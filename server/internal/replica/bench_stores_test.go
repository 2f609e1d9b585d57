//go:build e2e

package replica

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"
)

// BenchmarkLogStores compares the stores like for like. Two clusters of three servers share the disk of TMPDIR, and take
// turns at committing the same commands, so that other load affects both alike.
func BenchmarkLogStores(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			const each = 20 // commands of a caller in one turn
			leaders := [2]*Replica{benchCluster(b, LogStoreWAL), benchCluster(b, LogStoreBolt)}
			var took [2]time.Duration
			for b.Loop() {
				for i, leader := range leaders {
					began := time.Now()
					commitFrom(b, leader, callers, each)
					took[i] += time.Since(began)
				}
			}
			commands := float64(b.N * callers * each)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(commands/took[0].Seconds(), "wal-commits/s")
			b.ReportMetric(commands/took[1].Seconds(), "bolt-commits/s")
			b.ReportMetric(took[0].Seconds()/took[1].Seconds(), "bolt/wal")
		})
	}
}

// commitFrom lets each of some callers commit n commands of 100 bytes, one after the other.
func commitFrom(b *testing.B, leader *Replica, callers, n int) {
	command := make([]byte, 100)
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for range n {
				f, err := leader.Propose(command)
				if err == nil {
					_, _, err = f.Wait(context.Background())
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}
