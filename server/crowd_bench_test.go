//go:build e2e

package server_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"lock_gulmd/client"
	"lock_gulmd/server/internal/state"
)

// busyCallers is how many callers repeat a request without a pause.
const busyCallers = 4

// BenchmarkNeighbour repeats each kind of request against a small and a very large state. It reports the mean time of an unrelated
// lock and unlock on another node meanwhile, as a ratio to that without those requests. Run it with -benchtime 1x.
func BenchmarkNeighbour(b *testing.B) {
	for _, size := range []crowdSize{{50, 20, 10}, {500_000, 200_000, 10_000}} {
		b.Run(fmt.Sprint("ranges=", size.ranges), func(b *testing.B) {
			r := newBenchCluster(b, "disk")
			unrelated, c := r.joinAs(b, "n2", 1)[0], r.newCrowd(b, size)
			for _, kind := range c.kinds() {
				b.Run(kind.name, func(b *testing.B) {
					var ratios []float64
					for b.Loop() {
						for range 3 {
							usual := meanPair(b, unrelated)
							stop := repeat(b, kind.request)
							ratios = append(ratios, meanPair(b, unrelated)/usual)
							stop()
						}
					}
					slices.Sort(ratios)
					b.ReportMetric(ratios[len(ratios)/2], "ratio")
				})
			}
		})
	}
}

// meanPair returns the seconds of a lock and unlock. A median would hide rare long stalls.
func meanPair(b *testing.B, ls *client.Lockspace) float64 {
	began, pairs := time.Now(), 0
	for ; time.Since(began) < 250*time.Millisecond; pairs++ {
		if err := lockAndUnlock(b.Context(), ls, "unrelated", client.EX); err != nil {
			b.Fatal(err)
		}
	}
	return time.Since(began).Seconds() / float64(pairs)
}

func lockAndUnlock(ctx context.Context, ls *client.Lockspace, name string, mode client.Mode, options ...client.Option) error {
	l, err := ls.Lock(ctx, name, mode, options...)
	if err != nil {
		return err
	}
	return l.UnlockWait(ctx)
}

// repeat makes requests until stop is called.
func repeat(b *testing.B, request func(caller uint64) error) (stop func()) {
	var over atomic.Bool
	var all sync.WaitGroup
	for caller := range uint64(busyCallers) {
		all.Go(func() {
			for !over.Load() {
				if err := request(caller); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	return func() { over.Store(true); all.Wait() }
}

// crowdSize is how many read ranges the file "file" has, how many readers the resource "read", and how many requests wait for each
// of that file and the resource "queue".
type crowdSize struct{ ranges, readers, waiters int }

// crowd is a cluster with such a state.
type crowd struct {
	crowdSize
	*benchCluster
	b            *testing.B
	holder, busy *client.Lockspace
	// upgraders are the locks of the busy callers on the resource "read".
	upgraders [busyCallers]*client.Lock
}

func (r *benchCluster) newCrowd(b *testing.B, size crowdSize) *crowd {
	spaces := r.join(b, 3)
	c, ctx := &crowd{crowdSize: size, benchCluster: r, b: b, holder: spaces[0], busy: spaces[1]}, b.Context()
	c.inParallel(size.ranges, func(i uint64) error { return errOf(c.holder.TryRangeLock(ctx, "file", nthRead(i))) })
	c.inParallel(size.readers, func(uint64) error { return errOf(c.holder.Lock(ctx, "read", client.PR)) })
	c.inParallel(1, func(uint64) error { return errOf(c.holder.Lock(ctx, "queue", client.EX)) })
	c.inParallel(busyCallers, func(i uint64) (err error) {
		c.upgraders[i], err = c.busy.Lock(ctx, "read", client.PR)
		own := client.Range{Owner: client.RangeOwner(1 + i), Start: i, End: i, Kind: client.RangeWrite}
		return errors.Join(err, errOf(c.busy.TryRangeLock(ctx, "elsewhere", own)))
	})

	var waiting sync.WaitGroup
	b.Cleanup(waiting.Wait) // ctx has ended by then
	for i := range uint64(size.waiters) {
		waiting.Go(func() { _, _ = spaces[2].Lock(ctx, "queue", client.EX) })
		waiting.Go(func() { _, _ = spaces[2].RangeLock(ctx, "file", wholeFile(i)) })
	}
	for queued := 0; queued < 2*size.waiters; time.Sleep(10 * time.Millisecond) {
		r.servers[0].View(func(s *state.State) { n := s.Locks().Counts(); queued = n.Waiting + n.Ranges.Waiting })
	}
	return c
}

func (c *crowd) inParallel(n int, do func(i uint64) error) {
	const callers = 512
	var all errgroup.Group
	for first := range uint64(callers) {
		all.Go(func() (err error) {
			for i := first; i < uint64(n) && err == nil; i += callers {
				err = do(i)
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		c.b.Fatal(err)
	}
}

func errOf[T any](_ T, err error) error { return err }

func nthRead(i uint64) client.Range {
	return client.Range{Owner: 1, Start: 2 * i, End: 2 * i, Kind: client.RangeRead}
}

func wholeFile(caller uint64) client.Range {
	return client.Range{Owner: client.RangeOwner(1 + caller), End: client.MaxOffset, Kind: client.RangeWrite}
}

// failsWith returns nil for one of the expected errors.
func failsWith(err error, expected ...error) error {
	if slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		return nil
	}
	return fmt.Errorf("got %v, want %v", err, expected)
}

type requestKind struct {
	name    string
	request func(caller uint64) error
}

func (c *crowd) kinds() []requestKind {
	ctx, briefly := c.b.Context(), client.WithTimeout(time.Millisecond)
	var next atomic.Uint64
	return []requestKind{
		{"reader", func(uint64) error { return lockAndUnlock(ctx, c.busy, "read", client.PR) }},
		{"writer that times out", func(uint64) error {
			return failsWith(lockAndUnlock(ctx, c.busy, "read", client.EX, briefly), client.ErrTimedOut)
		}},
		{"try with callbacks", func(uint64) error {
			return failsWith(errOf(c.busy.TryLock(ctx, "read", client.EX, client.NotifyHolders)), client.ErrTryFailed)
		}},
		{"conversion", func(i uint64) error {
			return failsWith(c.upgraders[i].Convert(ctx, client.EX, briefly), client.ErrTimedOut, client.ErrDeadlock)
		}},
		{"waiter that cancels", func(uint64) error {
			short, cancel := context.WithTimeout(ctx, time.Millisecond)
			defer cancel()
			return failsWith(lockAndUnlock(short, c.busy, "queue", client.EX), context.DeadlineExceeded)
		}},
		{"query", func(uint64) error {
			_, _, err := c.busy.Gulm().Query(ctx, "read", 0, client.PR)
			return err
		}},
		{"range unlock and lock", func(uint64) error {
			r := nthRead(next.Add(1) % uint64(c.ranges))
			return errors.Join(c.holder.RangeUnlock(ctx, "file", r), errOf(c.holder.TryRangeLock(ctx, "file", r)))
		}},
		{"range try", func(i uint64) error {
			return failsWith(errOf(c.busy.TryRangeLock(ctx, "file", wholeFile(i))), client.ErrTryFailed)
		}},
		{"range wait of a holder", func(i uint64) error {
			return failsWith(errOf(c.busy.RangeLock(ctx, "file", wholeFile(i), briefly)), client.ErrTimedOut)
		}},
		{"range test", func(i uint64) error { return errOf(c.busy.RangeTest(ctx, "file", wholeFile(i))) }},
		{"range test of the holder", func(uint64) error { return errOf(c.holder.RangeTest(ctx, "file", wholeFile(0))) }},
		{"login, join, leave, logout", func(uint64) error {
			n, err := c.dial(ctx, "n1")
			if err != nil {
				return err
			}
			ls, err := n.Join(ctx, "fs", client.JoinOptions{})
			if err == nil {
				err = ls.Leave(ctx)
			}
			return errors.Join(err, n.Logout(ctx))
		}},
	}
}
