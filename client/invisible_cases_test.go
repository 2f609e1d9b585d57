//go:build e2e

package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// pair has two nodes in one lockspace. Only own may have a cache.
type pair struct {
	*user
	c          *gulmtest.Cluster
	own, other *client.Lockspace
}

func withPair(t *testing.T, cluster gulmtest.ClusterOptions, options client.JoinOptions, test func(*testing.T, pair)) {
	inClusterWith(t, cluster, func(t *testing.T, c *gulmtest.Cluster) {
		p := pair{user: boot(t, c, "n1"), c: c}
		var err error
		p.own, err = p.node.Join(t.Context(), "pair", options)
		p.must(err)
		p.other, err = boot(t, c, "n2").node.Join(t.Context(), "pair", client.JoinOptions{})
		p.must(err)
		test(t, p)
	})
}

var oneServer = gulmtest.ClusterOptions{Servers: 1}

// withAndWithout runs a test without a cache, and with one.
func withAndWithout(t *testing.T, cluster gulmtest.ClusterOptions, test func(*testing.T, pair)) {
	for name, cache := range map[string]*client.Cache{"plain": nil, "cache": {}} {
		t.Run(name, func(t *testing.T) { withPair(t, cluster, client.JoinOptions{Cache: cache}, test) })
	}
}

func (p pair) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(p.t.Context(), d)
	p.t.Cleanup(cancel)
	return ctx
}

func (p pair) lock(ls *client.Lockspace, mode client.Mode, options ...client.Option) *client.Lock {
	p.t.Helper()
	l, err := ls.Lock(p.within(time.Minute), "r", mode, options...)
	p.must(err)
	return l
}

func TestCache_ConvertReadsTheValue(t *testing.T) {
	withAndWithout(t, oneServer, func(t *testing.T, p pair) {
		w := p.lock(p.other, client.EX)
		w.SetValue([]byte("v1"))
		p.must(w.Convert(t.Context(), client.NL, client.Value))
		p.must(p.lock(p.own, client.EX).Unlock())
		l := p.lock(p.own, client.PR)
		p.must(l.Convert(t.Context(), client.EX, client.Value))
		p.must(l.Unlock())
		if r := p.lock(p.other, client.PR, client.Value); !bytes.HasPrefix(r.Value(), []byte("v1")) || !bytes.Equal(l.Value(), r.Value()) {
			t.Errorf("values are %q and %q", l.Value(), r.Value())
		}
	})
}

// TestCache_GiveBackBeforeOthersRead: what a writer has left is written back first, for each use of the lock by the next caller.
func TestCache_GiveBackBeforeOthersRead(t *testing.T) {
	for name, next := range map[string]func(p pair){
		"reads":                 func(p pair) { p.lock(p.own, client.PR) },
		"weakens":               func(p pair) { p.must(p.lock(p.own, client.EX).Convert(p.t.Context(), client.PR)) },
		"weakens in OnBlocking": func(p pair) { p.lock(p.own, client.EX) },
		"writes the value":      func(p pair) { p.must(p.lock(p.own, client.EX).UnlockWait(p.t.Context(), client.Value)) },
		"reads the value":       func(p pair) { p.must(p.lock(p.own, client.PR).Convert(p.t.Context(), client.PR, client.Value)) },
	} {
		t.Run(name, func(t *testing.T) {
			var dirty atomic.Bool
			options := client.JoinOptions{
				Cache: &client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { time.Sleep(time.Second); dirty.Store(false) }},
				OnBlocking: func(l *client.Lock, wanted client.Mode) {
					if err := l.Convert(context.Background(), wanted); err != nil {
						t.Error(err)
					}
				},
			}
			withPair(t, oneServer, options, func(t *testing.T, p pair) {
				l := p.lock(p.own, client.EX)
				dirty.Store(true)
				p.must(l.Unlock())
				next(p)
				if p.lock(p.other, client.PR); dirty.Load() {
					t.Error("n2 reads before OnGiveBack of n1")
				}
			})
		})
	}
}

// TestCache_ReaderKeepsTheWritersLock: reads between writes cost no message and no OnGiveBack.
func TestCache_ReaderKeepsTheWritersLock(t *testing.T) {
	cache := &client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { t.Error("given back") }}
	withPair(t, oneServer, client.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
		p.must(p.lock(p.own, client.EX).Unlock())
		p.c.Net.CutOneWay("n1", p.c.Master())
		for _, mode := range []client.Mode{client.PR, client.EX, client.CR, client.PW, client.EX} {
			p.must(p.lock(p.own, mode).Unlock())
		}
	})
}

func TestCache_ReaderBesideReader(t *testing.T) {
	withAndWithout(t, oneServer, func(t *testing.T, p pair) {
		writer := p.lock(p.own, client.EX)
		got, ctx := make(chan error, 2), p.within(time.Minute)
		for _, ls := range []*client.Lockspace{p.own, p.other} {
			go func() { _, err := ls.Lock(ctx, "r", client.PR); got <- err }()
		}
		<-writer.Blocking()
		time.Sleep(time.Millisecond)
		p.must(writer.Unlock())
		p.must(errors.Join(<-got, <-got))
	})
}

// TestCache_NextCallerStartsAfresh: it gets neither the owner nor the errors of the caller before.
func TestCache_NextCallerStartsAfresh(t *testing.T) {
	withAndWithout(t, oneServer, func(t *testing.T, p pair) {
		l := p.lock(p.own, client.EX)
		p.must(l.Convert(t.Context(), client.EX, client.WithOwner(7)))
		p.must(l.Unlock())
		l = p.lock(p.own, client.EX)
		if _, err := p.own.Lock(t.Context(), "r", client.EX, client.WithOwner(7), client.WithTimeout(time.Second)); !errors.Is(err, client.ErrTimedOut) {
			t.Errorf("the former owner: %v", err)
		}
		p.must(l.Unlock())
		if _, err := p.own.Lock(t.Context(), "r", client.EX, client.WithTimeout(0)); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("timeout of 0: %v", err)
		}
		p.lock(p.own, client.EX, client.WithTimeout(time.Second))
	})
}

func TestCache_RangeUnlockGoesOn(t *testing.T) {
	withAndWithout(t, gulmtest.ClusterOptions{}, func(t *testing.T, p pair) {
		r := client.Range{Owner: 1, End: 9, Kind: client.RangeWrite}
		_, err := p.other.RangeLock(t.Context(), "f", client.Range{Owner: 1, Start: 100, End: 109, Kind: client.RangeRead})
		p.must(err)
		_, err = p.own.RangeLock(t.Context(), "f", r)
		p.must(err)
		time.Sleep(2 * time.Second)
		p.c.Net.CutOneWay("n1", p.c.Master())
		go func() { _, _ = p.own.RangeTest(t.Context(), "f", r) }() // asks for the delegation
		time.Sleep(time.Millisecond)
		if err := p.own.RangeUnlock(p.within(200*time.Millisecond), "f", r); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("unlock without servers: %v", err)
		}
		p.c.Net.HealAll()
		_, err = p.other.RangeLock(p.within(time.Minute), "f", r)
		p.must(err)
	})
}

func TestCache_RangesKeepTheLimit(t *testing.T) {
	const limit = 200
	withPair(t, gulmtest.ClusterOptions{Servers: 1, Settings: fmt.Sprint("max_locks = ", limit)}, client.JoinOptions{Cache: &client.Cache{}}, func(t *testing.T, p pair) {
		held := 0
		for i := range uint64(4 * limit) {
			if _, err := p.own.TryRangeLock(t.Context(), fmt.Sprint(i%20), client.Range{Owner: 1, Start: 2 * i, End: 2 * i, Kind: client.RangeRead}); err == nil {
				held++
			}
		}
		p.c.Server(p.c.Master()).View(func(s *servertest.State) {
			if known := s.Locks().Ranges().Counts(); held > limit || held < limit-limit/32 {
				t.Errorf("%d ranges, want at most %d; the servers have %+v", held, limit, known)
			}
		})
	})
}

func TestCache_FairRanges(t *testing.T) {
	withPair(t, oneServer, client.JoinOptions{Cache: &client.Cache{}, FairRanges: true}, func(t *testing.T, p pair) {
		_, err := p.own.RangeLock(t.Context(), "f", client.Range{Owner: 1, Kind: client.RangeRead})
		p.must(err)
		go func() { _, _ = p.own.RangeLock(t.Context(), "f", client.Range{Owner: 2, Kind: client.RangeWrite}) }()
		time.Sleep(10 * time.Millisecond)
		if _, err := p.own.RangeLock(t.Context(), "f", client.Range{Owner: 3, Kind: client.RangeRead}, client.WithTimeout(time.Second)); !errors.Is(err, client.ErrTimedOut) {
			t.Errorf("a reader passes a writer that waits: %v", err)
		}
	})
}

func TestValue_FirstOneSpoiled(t *testing.T) {
	withAndWithout(t, oneServer, func(t *testing.T, p pair) {
		if l := p.lock(p.other, client.NL, client.Value); l.Status() != 0 {
			t.Errorf("a new block is %v", l.Status())
		}
		p.must(p.lock(p.own, client.EX).Unlock(client.SpoilValue))
		if l := p.lock(p.other, client.PR, client.Value); l.Status() != client.ValueNotValid {
			t.Errorf("after SpoilValue: %v", l.Status())
		}
	})
}

// TestUnlockWait_NL: the master does not hold the request back. The time is simulated.
func TestUnlockWait_NL(t *testing.T) {
	withPair(t, oneServer, client.JoinOptions{}, func(t *testing.T, p pair) {
		l := p.lock(p.own, client.NL)
		began := time.Now()
		if p.must(l.UnlockWait(t.Context())); time.Since(began) > 10*time.Millisecond {
			t.Errorf("took %v", time.Since(began))
		}
	})
}

func TestBlocking_NoneForAlternativeMode(t *testing.T) {
	withPair(t, oneServer, client.JoinOptions{}, func(t *testing.T, p pair) {
		holder := p.lock(p.own, client.PR)
		if l := p.lock(p.other, client.CW, client.OrShared); l.Mode() != client.PR {
			t.Errorf("got %v", l.Mode())
		}
		if time.Sleep(time.Second); len(holder.Blocking()) > 0 {
			t.Error("callback for a request that has not waited")
		}
		go func() { _, _ = p.other.Lock(t.Context(), "r", client.CW) }()
		if mode := <-holder.Blocking(); mode != client.CW {
			t.Errorf("callback for %v", mode)
		}
	})
}

// TestGulm_ValueWithoutHold: a node reads a block that another one holds, and cannot write it.
func TestGulm_ValueWithoutHold(t *testing.T) {
	inClusterWith(t, oneServer, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		if value := n2.state("none", 0, client.PR, 0).Value(); value != nil {
			t.Errorf("block %q that no node holds", value)
		}
		_, err := n1.ls.Gulm().Hold(t.Context(), "k")
		n1.must(err)
		n1.state("k", 0, client.EX, 0)
		n1.must(n1.ls.Gulm().Unlock("k", 0, []byte("one")))
		for _, mode := range []client.Mode{client.PR, client.CW, client.EX, client.PR, client.EX} {
			l := n2.state("k", 0, mode, 0)
			wantValue(t, l, "one")
			l.SetValue([]byte("ignored"))
		}
		n2.must(n2.ls.Gulm().Unlock("k", 0, []byte("ignored")))
		wantValue(t, n1.state("k", 0, client.PR, 0), "one")
	})
}
