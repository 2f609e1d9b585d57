//go:build e2e

package server_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// TestBatch_RequestsDuringACommitShareAnEntry: the first request is written at once, and those of other nodes that
// arrive during its commit are written together when it ends.
func TestBatch_RequestsDuringACommitShareAnEntry(t *testing.T) {
	const nodes, write = 5, 10 * time.Millisecond
	var mu sync.Mutex
	sizes := map[string][]int{} // of the entries that each server has written, in sessions
	onStore := func(server string, stored bool, c state.Command) {
		if batch, ok := c.(*state.Batch); ok && !stored {
			mu.Lock()
			sizes[server] = append(sizes[server], len(batch.Groups))
			mu.Unlock()
			time.Sleep(write)
		}
	}
	bubble(t, gulmtest.ClusterOptions{Nodes: nodes, OnStore: onStore}, func(t *testing.T, w *world) {
		var users []*user
		for i := range nodes {
			users = append(users, w.boot(fmt.Sprint("n", i+1)))
		}
		time.Sleep(5 * time.Second) // heartbeats confirm the last replies
		mu.Lock()
		clear(sizes)
		mu.Unlock()

		var all sync.WaitGroup
		for i, u := range users {
			all.Go(func() {
				began := time.Now()
				if _, err := u.Lock(t.Context(), fmt.Sprint("own/", i), client.EX); err != nil {
					t.Error(err)
				}
				if took, commits := time.Since(began), min(i+1, 2); took > time.Duration(commits)*write+write/2 {
					t.Errorf("request %d took %v, longer than %d commits", i, took, commits)
				}
			})
			time.Sleep(write / 10)
		}
		all.Wait()
		master := w.Master()
		mu.Lock()
		defer mu.Unlock()
		if got, want := sizes[master], []int{1, nodes - 1}; !slices.Equal(got, want) {
			t.Errorf("entries with requests of %v sessions, want %v", got, want)
		}
	})
}

// TestBatch_HandOffTakesOneEntry: the request with which the last holder queues again shares the entry of the next holder's
// unlock. If that holder keeps the lock, the request is queued all the same.
func TestBatch_HandOffTakesOneEntry(t *testing.T) {
	const nodes, hold = 4, time.Millisecond
	var writes, grants atomic.Int64
	onStore := func(_ string, stored bool, c state.Command) {
		if _, ok := c.(*state.Batch); ok && stored {
			writes.Add(1)
		}
	}
	bubble(t, gulmtest.ClusterOptions{Nodes: nodes, OnStore: onStore}, func(t *testing.T, w *world) {
		var users []*user
		for i := range nodes {
			users = append(users, w.boot(fmt.Sprint("n", i+1)))
		}
		contend := func(turns int, hold time.Duration) (entriesPerGrant float64) {
			writes.Store(0)
			grants.Store(0)
			var all sync.WaitGroup
			for _, u := range users {
				all.Go(func() {
					for range turns {
						l, err := u.Lock(t.Context(), "contended", client.EX)
						if err == nil {
							grants.Add(1)
							time.Sleep(hold)
							err = l.UnlockWait(t.Context())
						}
						if err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			all.Wait()
			return float64(writes.Load()) / float64(len(w.servers())) / float64(grants.Load())
		}
		if got := contend(25, hold); got > 1.1 {
			t.Errorf("%.2f entries for each hand-off, want 1", got)
		}
		if got := contend(10, 100*hold); got < 1.9 {
			t.Errorf("%.2f entries for each long hold, want 2: requests stay out of the log", got)
		}
	})
}
