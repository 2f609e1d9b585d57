//go:build e2e

package server_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// forkLog makes a master append a request that it cannot commit. The other two servers replace it with what lost commits,
// unseen by n2. Then they lose that, and the first log counts again.
func (w *world) forkLog(uncommitted, lost func()) {
	w.t.Helper()
	w.agree()
	first := w.Master()
	others := w.others(first)
	w.Net.Partition([]string{first, "n2"}, others)
	disk := w.CopyDisk(others[0])
	uncommitted()
	time.Sleep(100 * time.Millisecond)
	w.PowerOffServer(first)
	w.AwaitMaster(time.Minute)
	lost()
	w.PowerOffServer(others[1])
	w.ForgetSince(others[0], disk)
	w.StartServer(first)
	w.Net.HealAll()
	w.AwaitMaster(time.Minute)
	w.StartServer(others[1])
}

func withFork(t *testing.T, test func(t *testing.T, w *world, a, b *user)) {
	t.Helper()
	bubble(t, gulmtest.ClusterOptions{Servers: 3, Nodes: 2, Settings: "fence_start_delay = 10"}, func(t *testing.T, w *world) {
		test(t, w, w.boot("n1"), w.boot("n2"))
		w.wantFenced("n1") // it has seen the lost entries
	})
}

// TestDoubt_RevivedGrantIsRequestedAgain: a grant that only the revived entries have would come after those of the lost
// entries, with a lower token and an older value block.
func TestDoubt_RevivedGrantIsRequestedAgain(t *testing.T) {
	for name, converts := range map[string]bool{"new lock": false, "conversion": true} {
		t.Run(name, func(t *testing.T) {
			withFork(t, func(t *testing.T, w *world, a, b *user) {
				var l *client.Lock
				if converts {
					l = b.take("x", client.NL)
				}
				w.writeValue(a.Lockspace, "x", "old")
				result, lostToken := make(chan error, 1), uint64(0)
				request := func() (err error) {
					if converts {
						return l.Convert(t.Context(), client.EX, client.Value)
					}
					l, err = b.Lock(t.Context(), "x", client.EX, client.Value)
					return err
				}
				w.forkLog(func() { go func() { result <- request() }() }, func() {
					writer := w.lockValue(a.Lockspace, "x", client.EX)
					lostToken = writer.Token()
					w.unlockWith(writer, "new")
				})

				if err := <-result; err != nil {
					t.Fatal(err)
				}
				if l.Token() <= lostToken || l.Status()&client.ValueNotValid == 0 {
					t.Errorf("token %d after %d, value block %q with status %v", l.Token(), lostToken, l.Value(), l.Status())
				}
				a = w.bootAfterFence("n1")
				a.take("x", client.NL) // keeps the value block
				w.unlockWith(l, "newest")
				w.wantValue(a.Lockspace, "x", "newest")
			})
		})
	}
}

// TestDoubt_RevivedGrantOfCanceledConversionIsUndone: the lock keeps its former mode, at the node and at the servers.
func TestDoubt_RevivedGrantOfCanceledConversionIsUndone(t *testing.T) {
	withFork(t, func(t *testing.T, w *world, a, b *user) {
		l := b.take("x", client.NL)
		w.forkLog(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			go func() {
				defer cancel()
				if err := l.Convert(ctx, client.EX); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("conversion: %v, want a timeout", err)
				}
			}()
		}, func() { w.writeValue(a.Lockspace, "x", "v") })
		w.bootAfterFence("n1").startLock("x", client.EX).granted(time.Minute)
		if l.Mode() != client.NL || l.Valid() != nil {
			t.Errorf("lock is in %v (%v), want NL", l.Mode(), l.Valid())
		}
	})
}

// A grant that cannot be undone still needs a token between those of the lost entries and all later ones.
func TestDoubt_RevivedGrantThatIsKeptHasANewToken(t *testing.T) {
	for _, name := range []string{"range", "conversion"} {
		t.Run(name, func(t *testing.T) {
			withFork(t, func(t *testing.T, w *world, a, b *user) {
				l, tokens, lostToken := b.take("x", client.PR), make(chan uint64, 1), uint64(0)
				request := func() (uint64, error) {
					if name == "range" {
						return b.RangeLock(t.Context(), "f", client.Range{Owner: 1, Kind: client.RangeWrite})
					}
					err := l.Convert(t.Context(), client.CW)
					return l.Token(), err
				}
				if _, err := b.RangeLock(t.Context(), "f", client.Range{Owner: 1, Start: 9, End: 9, Kind: client.RangeRead}); err != nil {
					t.Fatal(err)
				}
				if _, err := a.RangeLock(t.Context(), "f", client.Range{Owner: 1, Start: 9, End: 9, Kind: client.RangeRead}); err != nil { // ends a delegation
					t.Fatal(err)
				}
				w.forkLog(func() {
					go func() {
						token, err := request()
						if err != nil {
							t.Error(err)
						}
						tokens <- token
					}()
				}, func() {
					a.take("y", client.EX)
					lostToken = a.take("x", client.PR).Token()
				})
				if token, next := <-tokens, b.take("z", client.EX).Token(); token <= lostToken || token >= next {
					t.Errorf("token %d is not between %d and %d", token, lostToken, next)
				}
			})
		})
	}
}
