//go:build e2e

package demo

import (
	"context"
	"flag"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
)

var (
	busyLoops = flag.Int("busy", 50, "processes that compete for the processors in BenchmarkOutage_BusyMachine")
	busyTime  = flag.Duration("busytime", 10*time.Second, "how long they do")
)

// outage is how long a lock could not be used.
type outage struct {
	began   time.Time
	longest atomic.Int64
	last    atomic.Int64 // when the lock was last used, since the begin
}

// watchOutage uses a lock again and again until the benchmark ends.
func watchOutage(b *testing.B, space *client.Lockspace) *outage {
	o := &outage{began: time.Now()}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			l, err := space.Lock(ctx, "used", client.EX)
			if err == nil {
				err = l.Unlock()
			}
			if err != nil && ctx.Err() == nil {
				b.Errorf("the lock is lost: %v", err)
				return
			}
			now := int64(time.Since(o.began))
			o.longest.Store(max(o.longest.Load(), now-o.last.Swap(now)))
			time.Sleep(5 * time.Millisecond)
		}
	}()
	b.Cleanup(func() { cancel(); <-done })
	return o
}

// take returns the longest outage since the last call.
func (o *outage) take() time.Duration { return time.Duration(o.longest.Swap(0)) }

// BenchmarkOutage_BusyMachine measures the longest outage while three lock servers and a
// node share the processors with many processes that never wait. Run it on a machine that
// has nothing else to do.
func BenchmarkOutage_BusyMachine(b *testing.B) {
	if testing.Short() {
		b.Skip("takes long")
	}
	c := startServersAt(b, 2.0)
	o := watchOutage(b, c.dial(b, 1)[0])
	before, err := c.MasterStatus(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	for range *busyLoops {
		loop := exec.Command("sh", "-c", "while kill -0 $PPID; do :; done") // ends with this process
		if err := loop.Start(); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = loop.Process.Kill(); _ = loop.Wait() })
	}

	for b.Loop() {
		o.take()
		time.Sleep(*busyTime)
		b.ReportMetric(o.take().Seconds(), "longest-s")
	}
	if s, err := c.MasterStatus(b.Context()); err == nil {
		b.ReportMetric(float64(s.GetTerm()-before.GetTerm()), "elections")
	}
}
