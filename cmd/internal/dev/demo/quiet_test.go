package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
)

// asBusy is the name under which the test's executable is a node with busy sessions.
const asBusy = "busy_node"

// BenchmarkQuietNode measures lock and unlock on one node while another one keeps 1,000
// requests in flight in each of its sessions. Servers and nodes are processes of their own.
func BenchmarkQuietNode(b *testing.B) {
	c := startServersAt(b, 5)
	quiet := c.dial(b, 1)[0]
	for _, busy := range []int{0, 1, 8, 48} {
		b.Run(fmt.Sprintf("busy=%d", busy), func(b *testing.B) {
			if busy > 0 {
				defer c.startBusy(b, busy)()
			}
			times := make([]time.Duration, 0, b.N)
			b.ResetTimer()
			for range b.N {
				began := time.Now()
				l, err := quiet.Lock(context.Background(), "quiet", client.EX)
				if err == nil {
					err = l.UnlockWait(context.Background())
				}
				if err != nil {
					b.Fatal(err)
				}
				times = append(times, time.Since(began))
			}
			b.StopTimer()
			slices.Sort(times)
			b.ReportMetric(float64(times[len(times)/2].Microseconds())/1000, "p50-ms")
			b.ReportMetric(float64(times[len(times)*99/100].Microseconds())/1000, "p99-ms")
		})
	}
}

// startBusy starts node n2 with busy sessions, and returns what ends it.
func (c *cluster) startBusy(b *testing.B, sessions int) (stop func()) {
	b.Helper()
	self, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	link := filepath.Join(b.TempDir(), asBusy)
	if err := os.Symlink(self, link); err != nil {
		b.Fatal(err)
	}
	p, err := c.startChild(asBusy, link, strings.Join(c.Addresses(), ","), strconv.Itoa(sessions))
	if err != nil {
		b.Fatal(err)
	}
	if _, err := p.waitFor("ready"); err != nil {
		b.Fatal(err)
	}
	return func() {
		_ = p.stdin.Close()
		if err := p.Wait(context.Background()); err != nil {
			b.Error(err)
		}
	}
}

// busyMain is a node that keeps 1,000 requests in flight in each of its sessions until its
// standard input ends.
func busyMain(args []string, stdin io.Reader, stdout io.Writer) error {
	servers, sessions := strings.Split(args[0], ","), args[1]
	count, err := strconv.Atoi(sessions)
	if err != nil {
		return err
	}
	spaces, logout, err := dialAs("n2", servers, count)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	for i, ls := range spaces {
		for k := range 1000 {
			all.Go(func() {
				for ctx.Err() == nil {
					if l, err := ls.Lock(ctx, fmt.Sprintf("busy/%d/%d", i, k), client.EX); err == nil {
						_ = l.UnlockWait(ctx)
					}
				}
			})
		}
	}
	_ = json.NewEncoder(stdout).Encode(message{What: "ready"})
	_, _ = io.Copy(io.Discard, stdin)
	cancel()
	all.Wait()
	return logout()
}
