//go:build e2e

package client_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
)

// page is data in a write-back cache, whose write takes 200 ms.
type page struct{ dirty atomic.Bool }

func (g *page) options() client.JoinOptions {
	return client.JoinOptions{OnResult: func(*client.Lock, error) {}, Cache: &client.Cache{
		OnGiveBack: func(_ string, held, _ client.Mode) {
			if time.Sleep(200 * time.Millisecond); held == client.EX {
				g.dirty.Store(false)
			}
		},
	}}
}

// takings are the ways to get "r" in EX.
var takings = map[string]func(pair) *client.Lock{
	"Lock":       func(p pair) *client.Lock { return p.lock(p.own, client.EX) },
	"owner":      func(p pair) *client.Lock { return p.lock(p.own, client.EX, client.WithOwner(7)) },
	"Value":      func(p pair) *client.Lock { return p.lock(p.own, client.EX, client.Value) },
	"NoBlocking": func(p pair) *client.Lock { return p.lock(p.own, client.EX, client.NoBlocking) },
	"Gulm":       func(p pair) *client.Lock { return p.got(p.own.Gulm().State(p.t.Context(), "r", 7, client.EX)) },
	"converted from NL": func(p pair) *client.Lock {
		l := p.lock(p.own, client.NL)
		return p.got(l, l.Convert(p.t.Context(), client.EX))
	},
	"LockSet": func(p pair) *client.Lock {
		set, err := p.own.LockSet(p.t.Context(), []client.SetEntry{{Name: "r", Mode: client.EX}})
		p.must(err)
		return set[0]
	},
	"StartLock": func(p pair) *client.Lock {
		defer time.Sleep(time.Second) // for the grant
		return p.got(p.own.StartLock(p.t.Context(), "r", client.EX))
	},
}

func (p pair) got(l *client.Lock, err error) *client.Lock {
	p.t.Helper()
	p.must(err)
	return l
}

func TestGiveBack_BeforeAnyLockLeaves(t *testing.T) {
	endings := map[string]func(pair, *client.Lock) error{
		"Unlock":       func(_ pair, l *client.Lock) error { return l.Unlock() },
		"StartUnlock":  func(_ pair, l *client.Lock) error { return l.StartUnlock() },
		"value":        func(_ pair, l *client.Lock) error { l.SetValue([]byte("v")); return l.Unlock(client.Value) },
		"SpoilValue":   func(_ pair, l *client.Lock) error { return l.Unlock(client.SpoilValue) },
		"Weaken":       func(_ pair, l *client.Lock) error { return l.Weaken(client.PR, nil) },
		"Convert":      func(p pair, l *client.Lock) error { return l.Convert(p.t.Context(), client.PR) },
		"StartConvert": func(p pair, l *client.Lock) error { return l.StartConvert(p.t.Context(), client.PR) },
		"NL, Unlock": func(p pair, l *client.Lock) error {
			return errors.Join(l.Convert(p.t.Context(), client.NL), l.Unlock())
		},
		"Logout": func(p pair, _ *client.Lock) error { return p.node.Logout(p.t.Context()) },
	}
	for taking, take := range takings {
		t.Run(taking, func(t *testing.T) {
			for ending, end := range endings {
				var g page
				withPair(t, oneServer, g.options(), func(t *testing.T, p pair) {
					l := take(p)
					g.dirty.Store(true)
					p.must(end(p, l))
					if p.lock(p.other, client.PR); g.dirty.Load() {
						t.Errorf("after %s, another node has the lock before OnGiveBack", ending)
					}
				})
			}
		})
	}
}

// A lock that only waits for OnGiveBack is no obstacle: its owner has no deadlock with it, and a try waits for it.
func TestGiveBack_ChangesNoResult(t *testing.T) {
	for taking, take := range takings {
		t.Run(taking, func(t *testing.T) {
			withPair(t, oneServer, new(page).options(), func(t *testing.T, p pair) {
				p.must(take(p).Unlock())
				p.must(take(p).UnlockWait(t.Context()))
				if taking == "NoBlocking" { // the servers cannot ask for such a lock, so a try would fail
					p.lock(p.other, client.EX)
					return
				}
				p.got(p.other.TryLock(t.Context(), "r", client.EX))
			})
		})
	}
}

func TestGiveBack_BeforeADemotion(t *testing.T) {
	var lost atomic.Bool
	cache := &client.Cache{OnGiveBack: func(_ string, _, left client.Mode) { lost.Store(left == client.NL) }}
	withPair(t, oneServer, client.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
		l, theirs := p.lock(p.own, client.PR), p.lock(p.other, client.PR)
		first := inBackground(func() error { return theirs.Convert(t.Context(), client.EX) })
		second := inBackground(func() error { return l.Convert(t.Context(), client.EX, client.DemoteOnDeadlock) })
		if p.must(<-first); !lost.Load() {
			t.Error("another node writes before OnGiveBack")
		}
		p.must(errors.Join(theirs.Unlock(), <-second))
	})
}

func TestGiveBack_WeakenedLockStaysPersistent(t *testing.T) {
	withPair(t, oneServer, new(page).options(), func(t *testing.T, p pair) {
		p.must(p.lock(p.own, client.EX, client.Persistent).Convert(t.Context(), client.PR, client.Persistent))
		p.must(p.node.Logout(t.Context()))
		p.must(p.lock(p.other, client.PR).Unlock())
		_, err := p.other.TryLock(t.Context(), "r", client.EX)
		p.matches(err, client.ErrTryFailed)
	})
}

func (p pair) mount() *client.Mount {
	m, err := p.own.Mount(p.t.Context(), client.MountOptions{Journals: 2, OnRecover: func(context.Context, client.Recovery) error { return nil }})
	p.must(err)
	p.must(m.OthersMayMount(p.t.Context()))
	return m
}

func TestGiveBack_BeforeUnmount(t *testing.T) {
	for taking, take := range takings {
		for _, unlocks := range []bool{true, false} {
			var g page
			withPair(t, oneServer, g.options(), func(t *testing.T, p pair) {
				m, l := p.mount(), take(p)
				if g.dirty.Store(true); unlocks {
					p.must(l.Unlock())
				}
				if p.must(m.Unmount(t.Context())); g.dirty.Load() || !unlocks && l.Mode() != client.EX {
					t.Errorf("%s, unlocked %v: dirty %v and in %v after Unmount", taking, unlocks, g.dirty.Load(), l.Mode())
				}
			})
		}
	}
}

// The remedy for a failed write-back leaves the journal to be replayed, also during Unmount.
func TestGiveBack_WithdrawsAfterAFailure(t *testing.T) {
	var m *client.Mount
	var withdrawn chan error
	cache := &client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { withdrawn <- m.Withdraw(context.Background()) }}
	withPair(t, oneServer, client.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
		m, withdrawn = p.mount(), make(chan error, 1)
		p.must(p.lock(p.own, client.EX, client.WithOwner(7)).Unlock())
		p.matches(m.Unmount(t.Context()), client.ErrNotMounted)
		p.must(<-withdrawn)
		_, err := p.other.Lock(p.within(time.Minute), "r", client.EX)
		p.matches(err, context.DeadlineExceeded)
	})
}

func TestGiveBack_OutlastsTheContextOfLogout(t *testing.T) {
	var written atomic.Bool
	cache := &client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { time.Sleep(20 * time.Second); written.Store(true) }}
	withPair(t, oneServer, client.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
		p.must(p.lock(p.own, client.EX).Unlock())
		p.matches(p.node.Logout(p.within(time.Second)), client.ErrUnavailable)
		if p.lock(p.other, client.EX); !written.Load() {
			t.Error("another node has the lock during OnGiveBack")
		}
		p.matches(p.node.Logout(t.Context()), client.ErrClosed)
		if time.Sleep(time.Minute); !p.c.Node("n1").Up() {
			t.Error("the node is fenced")
		}
	})
}

func TestGiveBack_RejectsRanges(t *testing.T) {
	for cache, want := range map[*client.Cache]error{{}: nil, new(page).options().Cache: client.ErrInvalid} {
		withPair(t, oneServer, client.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
			check := func(_ uint64, err error) {
				t.Helper()
				if !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			}
			check(p.own.RangeLock(t.Context(), "f", at(0, 9, client.RangeWrite)))
			check(p.own.TryRangeLock(t.Context(), "f", at(10, 19, client.RangeRead)))
			check(p.own.Flock(t.Context(), "f", 1, client.RangeWrite))
			check(p.own.TryFlock(t.Context(), "g", 1, client.RangeRead))
		})
	}
}
