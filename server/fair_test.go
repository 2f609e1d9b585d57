//go:build e2e

package server_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// TestBusyNode_DelaysOthersByTheirQuietLatency: a lock takes at most twice as long while another node has
// hundreds of requests under way. Processors cost nothing in a bubble: this is the wait for the log alone.
func TestBusyNode_DelaysOthersByTheirQuietLatency(t *testing.T) {
	slowDisks := func(_ string, stored bool, _ state.Command) {
		if !stored {
			time.Sleep(time.Millisecond)
		}
	}
	for _, c := range []struct {
		slow     string
		onStore  func(string, bool, state.Command)
		delay    time.Duration // of the network between the servers, and half of that at random
		requests int
		most     time.Duration // how many times the latency alone
	}{
		{"network", nil, 2 * time.Millisecond, 250, 2},
		// Alone, master and standbys write at the same time. Beside a busy node both have earlier writes to finish.
		{"disks", slowDisks, 100 * time.Microsecond, 1000, 4},
	} {
		t.Run(c.slow, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Nodes: 2, OnStore: c.onStore}, func(t *testing.T, w *world) {
				for _, x := range w.servers() {
					for _, y := range w.others(x) {
						w.Net.SetDelay(x, y, c.delay, c.delay/2)
					}
				}
				quiet := w.boot("n1")
				alone := typicalLatency(t, quiet)
				stop := w.boot("n2").work(t, c.requests)
				time.Sleep(100 * time.Millisecond)
				beside := typicalLatency(t, quiet)
				stop()
				t.Logf("%v alone, %v beside a busy node", alone, beside)
				if beside > c.most*alone {
					t.Errorf("a lock takes %v beside a busy node, %v without it", beside, alone)
				}
			})
		})
	}
}

// work keeps so many requests under way until stop is called.
func (u *user) work(t *testing.T, requests int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for k := range requests {
		all.Go(func() {
			for ctx.Err() == nil {
				l, err := u.Lock(ctx, fmt.Sprint("busy/", k), client.EX)
				if err == nil {
					err = l.UnlockWait(ctx)
				}
				if err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// typicalLatency returns the median time of a lock and its unlock.
func typicalLatency(t *testing.T, u *user) time.Duration {
	var times []time.Duration
	for i := range 31 {
		began := time.Now()
		l, err := u.Lock(t.Context(), "quiet", client.EX)
		if err == nil {
			err = l.UnlockWait(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		times = append(times, time.Since(began))
		time.Sleep(time.Duration(i) * 130 * time.Microsecond) // at no fixed time of an entry
	}
	slices.Sort(times)
	return times[len(times)/2]
}
