//go:build e2e

package noded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/proctest"
)

// leaderStyles are the ways in which a leader notices that it must stop.
var leaderStyles = map[string]func(context.Context) error{
	"its context": func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	},
	"the lock's context": func(ctx context.Context) error {
		lock := client.LockFrom(ctx)
		defer func() { _ = lock.Unlock() }()
		select {
		case <-lock.Context().Done():
		case <-ctx.Done():
		}
		return nil
	},
	"Valid": func(ctx context.Context) error {
		for ctx.Err() == nil && client.LockFrom(ctx).Valid() == nil {
			time.Sleep(50 * time.Millisecond)
		}
		return client.LockFrom(ctx).Valid()
	},
}

func TestLead_StandsThroughOutages(t *testing.T) {
	for _, lease := range []time.Duration{0, 30 * time.Second} {
		withResident(t, lease, func(r *resident) {
			var all sync.WaitGroup
			defer all.Wait()
			ctx, cancel := context.WithCancel(r.t.Context())
			defer cancel()
			var leaders atomic.Int64
			for style, work := range leaderStyles {
				for range 2 {
					all.Go(func() {
						err := client.Lead(ctx, style, func(ctx context.Context, _ uint64) error {
							leaders.Add(1)
							defer leaders.Add(-1)
							return work(ctx)
						}, client.WithConfig(r.cfg))
						if ctx.Err() == nil {
							r.t.Errorf("lease %v: a candidate that watches %s has left: %v", lease, style, err)
						}
					})
				}
			}
			for _, length := range []time.Duration{10 * time.Second, 35 * time.Second, 120 * time.Second} {
				time.Sleep(time.Second)
				if lease == 0 {
					r.cluster.KillServer("lk1")
					time.Sleep(length)
					r.cluster.StartServer("lk1")
				} else {
					r.cutOff(length)
				}
				r.wantSessions(2 * len(leaderStyles))
				if got := int(leaders.Load()); got != len(leaderStyles) {
					r.t.Errorf("lease %v: %d leaders after %v", lease, got, length)
				}
			}
		})
	}
}

func TestLead_StandsFromTheBoot(t *testing.T) {
	f := newServers(t, 1, "n1")
	f.Must(f.WaitReady(t.Context()))
	f.Kill("lk1")
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	on := client.WithConfig(client.Config{Socket: f.socketPath("n1")})
	if err := client.RunLocked(ctx, "job", noWork, on); !errors.Is(err, client.ErrUnavailable) || ctx.Err() != nil {
		t.Fatalf("RunLocked without a node daemon: %v", err)
	}
	results := make(chan error, 2)
	go func() { results <- client.Lead(ctx, "a", func(context.Context, uint64) error { return nil }, on) }()
	f.startNode("n1")
	f.eventually("the daemon's first attempt", func() bool { return nodelogin.HasLogin(f.runDir("n1")) })
	go func() { results <- client.RunLocked(ctx, "b", noWork, on) }()
	time.Sleep(100 * time.Millisecond)
	f.StartServer("lk1")
	f.Must(errors.Join(<-results, <-results))
}

func TestRunLocked_WaitsThroughAnOutage(t *testing.T) {
	for _, length := range []time.Duration{10 * time.Second, 35 * time.Second, 120 * time.Second} {
		t.Run(fmt.Sprint(length), func(t *testing.T) {
			withResident(t, 30*time.Second, func(r *resident) {
				var all sync.WaitGroup
				all.Go(func() { _ = r.runLocked(time.Hour, leaderStyles["its context"]) })
				time.Sleep(time.Second)
				all.Go(func() {
					if err := r.runLocked(time.Hour, noWork, client.WithWait(length+time.Minute)); err != nil {
						r.t.Errorf("a wait that outlasts the outage: %v", err)
					}
				})
				all.Go(func() {
					if err := r.runLocked(time.Hour, noWork, client.WithWait(length/5)); !errors.Is(err, client.ErrUnavailable) {
						r.t.Errorf("a wait that ends in the outage: %v", err)
					}
				})
				time.Sleep(time.Second)
				r.cutOff(length)
				all.Wait()
				r.wantSessions(0)
			})
		})
	}
}

func TestRunLocked_NestedDeadlock(t *testing.T) {
	withResident(t, 0, func(r *resident) {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		defer cancel()
		under := func(name string, mode client.Mode, job func(context.Context) error) func(context.Context) error {
			return func(ctx context.Context) error {
				return client.RunLocked(ctx, name, job, client.WithConfig(r.cfg), client.WithMode(mode))
			}
		}
		if err := under("a", client.PR, under("b", client.EX, under("a", client.PR, noWork)))(ctx); err != nil {
			r.t.Errorf("two readers: %v", err)
		}
		if err := under("a", client.EX, under("b", client.EX, under("a", client.EX, noWork)))(ctx); !errors.Is(err, client.ErrDeadlock) {
			r.t.Fatalf("a, b, a: %v", err)
		}
		for _, mode := range []client.Mode{client.PR, client.CW, client.CR} {
			writer := make(chan error, 1)
			err := under("a", mode, func(sharing context.Context) error {
				go func() { writer <- under("a", client.EX, noWork)(ctx) }()
				time.Sleep(time.Second)
				return under("a", mode, noWork)(sharing)
			})(ctx)
			if !errors.Is(err, client.ErrDeadlock) {
				r.t.Fatalf("%v behind a writer that waits for the enclosing job: %v", mode, err)
			}
			if err := <-writer; err != nil {
				r.t.Error(err)
			}
		}
	})
}

func TestLead_StandsWhileItsHoldCannotBeRecorded(t *testing.T) {
	withResident(t, 0, func(r *resident) {
		other := r.lock("n2", "backup", client.ReleaseLocks, time.Minute)
		records := filepath.Join(r.machine("n1").runDir, programs.RecordDir)
		time.AfterFunc(time.Second, func() {
			_ = os.RemoveAll(records)
			other.exit()
		})
		time.AfterFunc(10*time.Second, func() { _ = os.Mkdir(records, 0o755) })
		began := time.Now()
		err := client.Lead(r.t.Context(), "backup", func(context.Context, uint64) error { return nil }, client.WithConfig(r.cfg), client.WithMinHold(time.Second))
		if err != nil || time.Since(began) < 10*time.Second {
			r.t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
