//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
)

// BenchmarkReaders measures the processor time of a master with 300 nodes and 100,000 locks for those who look at it: 32 viewers
// of the console, which ask every 2 s, and Prometheus, which does every 5 s.
func BenchmarkReaders(b *testing.B) {
	const nodes, locks, viewers, length = 300, 100_000, 32, 20 * time.Second
	f := newFarm(b, 3, nodes, localcluster.Config{Settings: "fence_rehearsal_interval = 0.0 heartbeat_rate = 30.0"})
	f.StartServers()
	var all errgroup.Group
	for i := range nodes {
		all.Go(func() error { return takeLocks(b.Context(), f, fmt.Sprintf("fs%02d", i), locks/nodes) })
	}
	if err := all.Wait(); err != nil {
		b.Fatal(err)
	}

	master := f.Master()
	for b.Loop() {
		without := processorTime(b, f.Procs[master], func() { time.Sleep(length) })
		with := processorTime(b, f.Procs[master], func() {
			ctx, cancel := context.WithTimeout(b.Context(), length)
			defer cancel()
			for i := range viewers {
				all.Go(func() error {
					return look(ctx, "http://"+f.Machine(master).HTTP+"/console/state", time.Duration(i)*2*time.Second/viewers, 2*time.Second)
				})
			}
			all.Go(func() error { return look(ctx, "http://"+f.Machine(master).HTTP+"/metrics", 0, 5*time.Second) })
			if err := all.Wait(); err != nil {
				b.Fatal(err)
			}
		})
		b.ReportMetric(without.Seconds()/length.Seconds()*100, "%core-without")
		b.ReportMetric((with-without).Seconds()/length.Seconds()*100, "%core")
	}
}

// takeLocks logs a node in and takes locks, and then one that all want.
func takeLocks(ctx context.Context, f *farm, name string, n int) error {
	node, err := client.Dial(ctx, f.Machine(name).ClientConfig())
	if err != nil {
		return err
	}
	space, err := node.Join(ctx, "data", client.JoinOptions{})
	if err != nil {
		return err
	}
	var taken errgroup.Group
	for i := range n {
		taken.Go(func() error {
			_, err := space.Lock(ctx, fmt.Sprintf("inode %s/%d", name, i), client.EX)
			return err
		})
	}
	err = taken.Wait()
	go func() { _, _ = space.Lock(ctx, "root", client.EX) }() // one gets it, the others wait until the end
	return err
}

// look reads a page again and again until ctx ends.
func look(ctx context.Context, url string, first, period time.Duration) error {
	browser := http.Client{Transport: &http.Transport{DisableCompression: true}} // unpacking would only take time
	defer browser.CloseIdleConnections()
	for pause := first; ; pause = period {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
		request, err := http.NewRequest(http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		request.Header.Set("Accept-Encoding", "gzip")
		reply, err := browser.Do(request)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, reply.Body)
		_ = reply.Body.Close()
		if err != nil || reply.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s, %w", url, reply.Status, err)
		}
	}
}

// processorTime returns what a process uses while do runs.
func processorTime(b *testing.B, p *proctest.Command, do func()) time.Duration {
	b.Helper()
	clock := int32(^p.Process.Pid)<<3 | 2 // that of the process, see clock_getcpuclockid(3)
	var before, after unix.Timespec
	if err := unix.ClockGettime(clock, &before); err != nil {
		b.Fatal(err)
	}
	do()
	if err := unix.ClockGettime(clock, &after); err != nil {
		b.Fatal(err)
	}
	return time.Duration(after.Nano() - before.Nano())
}
