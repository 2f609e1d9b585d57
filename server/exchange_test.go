//go:build e2e

package server_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// exchange has nodes that lock GFS2's inodes as node daemons do, and counts log entries.
type exchange struct {
	t      *testing.T
	users  []*user
	writes atomic.Int64 // of all three servers
	number atomic.Uint64
}

func withExchange(t *testing.T, nodes int, test func(t *testing.T, x *exchange)) {
	x := &exchange{}
	onStore := func(_ string, stored bool, c state.Command) {
		if batch, ok := c.(*state.Batch); ok && stored && len(batch.Groups[0].Requests) > 0 {
			x.writes.Add(1)
		}
	}
	bubble(t, gulmtest.ClusterOptions{Nodes: nodes, OnStore: onStore}, func(t *testing.T, w *world) {
		x.t = t
		for i := range nodes {
			x.users = append(x.users, w.boot(fmt.Sprint("n", i+1)))
		}
		test(t, x)
	})
}

func inodeName(inode int) string { return fmt.Sprintf("%8x%16x", 2, inode) }

func (x *exchange) lock(node int, name string, mode client.Mode) *client.Lock {
	l, err := x.users[node].Lockspace.Lock(x.t.Context(), name, mode, client.Internal().Number(machine.FirstOwnNumber+x.number.Add(1)))
	x.check(err)
	return l
}

func (x *exchange) check(err error) {
	if err != nil {
		x.t.Error(err)
	}
}

// measure returns the simulated time of f, and the entries that it causes.
func (x *exchange) measure(f func()) (took time.Duration, entries int64) {
	time.Sleep(5 * time.Second) // heartbeats confirm the last replies
	x.writes.Store(0)
	began := time.Now()
	f()
	took = time.Since(began)
	time.Sleep(time.Second)
	return took, x.writes.Load() / 3
}

func TestExchange_TakesOneEntryForAllReaders(t *testing.T) {
	const readers = 5
	withExchange(t, readers+1, func(t *testing.T, x *exchange) {
		// Slow readers outlast the master's patience, so the writer's request gets an entry of its own.
		for inode, c := range []struct {
			delay   time.Duration
			entries int64
		}{{0, 1}, {100 * time.Millisecond, 2}} {
			var held []*client.Lock
			for node := range readers {
				held = append(held, x.lock(node, inodeName(inode), client.PR))
			}
			took, entries := x.measure(func() {
				for i, l := range held {
					time.AfterFunc(c.delay+time.Duration(i+1)*time.Millisecond, func() {
						x.check(l.Weaken(client.NL, nil))
						x.check(l.Unlock())
					})
				}
				x.lock(readers, inodeName(inode), client.EX)
			})
			if want := c.delay + readers*time.Millisecond; entries != c.entries || took != want {
				t.Errorf("readers delayed by %v: %d entries and %v, want %d and %v", c.delay, entries, took, c.entries, want)
			}
		}
	})
}

func TestExchange_DelaysNoAwaitedRequest(t *testing.T) {
	withExchange(t, 2, func(t *testing.T, x *exchange) {
		ctx := t.Context()
		ofApplication, err := x.users[1].Lock(ctx, inodeName(100), client.PR)
		x.check(err)
		noInode, read := x.lock(1, "volume", client.EX), x.lock(1, inodeName(101), client.PR)
		written, reused := x.lock(1, inodeName(102), client.EX), x.lock(1, inodeName(103), client.EX)
		written.SetValue([]byte("new"))
		for inode, c := range []struct {
			name string
			call func()
		}{
			{"the released inode", func() { x.lock(1, inodeName(0), client.EX) }},
			{"another inode", func() { x.lock(1, inodeName(104), client.EX) }},
			{"an application's down-conversion", func() { x.check(ofApplication.Convert(ctx, client.NL)) }},
			{"a down-conversion of no inode", func() { x.check(noInode.Convert(ctx, client.NL)) }},
			{"a write of the value block", func() { x.check(written.Convert(ctx, client.NL, client.Value)) }},
			{"an unlock from PR", func() { x.check(read.UnlockWait(ctx)) }},
			{"an up-conversion after a release", func() {
				x.check(reused.Weaken(client.NL, nil))
				x.check(reused.Convert(ctx, client.PR))
			}},
		} {
			released := x.lock(0, inodeName(inode), client.PR)
			took, entries := x.measure(func() {
				x.check(released.Weaken(client.NL, nil))
				time.Sleep(time.Millisecond)
				c.call()
			})
			if took != time.Millisecond || entries != 1 {
				t.Errorf("%s: delayed by %v, with %d entries; want no delay and 1", c.name, took-time.Millisecond, entries)
			}
		}
	})
}

// Neither reader gives way until the log has rejected one of the conversions.
func TestExchange_ConversionDeadlockIsNotHeld(t *testing.T) {
	withExchange(t, 2, func(t *testing.T, x *exchange) {
		first, second := x.lock(0, inodeName(1), client.PR), x.lock(1, inodeName(1), client.PR)
		took, _ := x.measure(func() {
			time.AfterFunc(time.Millisecond, func() {
				if err := second.Convert(t.Context(), client.EX); !errors.Is(err, client.ErrDeadlock) {
					t.Errorf("second conversion: %v, want a deadlock", err)
				}
				x.check(second.Weaken(client.NL, nil))
			})
			x.check(first.Convert(t.Context(), client.EX))
		})
		if took != time.Millisecond {
			t.Errorf("delayed by %v", took-time.Millisecond)
		}
	})
}
