//go:build e2e

package session_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client/internal/session"
)

// page is data in a write-back cache, whose write takes 200 ms.
type page struct{ dirty atomic.Bool }

func (g *page) options() session.JoinOptions {
	return session.JoinOptions{OnResult: func(*session.Lock, error) {}, Cache: &session.Cache{
		OnGiveBack: func(_ string, held, _ session.Mode) {
			if time.Sleep(200 * time.Millisecond); held == session.EX {
				g.dirty.Store(false)
			}
		},
	}}
}

// takings are the ways to get "r" in EX.
var takings = map[string]func(pair) *session.Lock{
	"Lock":       func(p pair) *session.Lock { return p.lock(p.own, session.EX) },
	"owner":      func(p pair) *session.Lock { return p.lock(p.own, session.EX, session.WithOwner(7)) },
	"Value":      func(p pair) *session.Lock { return p.lock(p.own, session.EX, session.Value) },
	"NoBlocking": func(p pair) *session.Lock { return p.lock(p.own, session.EX, session.NoBlocking) },
	"Gulm":       func(p pair) *session.Lock { return p.got(p.own.Gulm().State(p.t.Context(), "r", 7, session.EX)) },
	"converted from NL": func(p pair) *session.Lock {
		l := p.lock(p.own, session.NL)
		return p.got(l, l.Convert(p.t.Context(), session.EX))
	},
	"LockSet": func(p pair) *session.Lock {
		set, err := p.own.LockSet(p.t.Context(), []session.SetEntry{{Name: "r", Mode: session.EX}})
		p.must(err)
		return set[0]
	},
	"StartLock": func(p pair) *session.Lock {
		defer time.Sleep(time.Second) // for the grant
		return p.got(p.own.StartLock(p.t.Context(), "r", session.EX))
	},
}

func (p pair) got(l *session.Lock, err error) *session.Lock {
	p.t.Helper()
	p.must(err)
	return l
}

func TestGiveBack_BeforeAnyLockLeaves(t *testing.T) {
	endings := map[string]func(pair, *session.Lock) error{
		"Unlock":       func(_ pair, l *session.Lock) error { return l.Unlock() },
		"StartUnlock":  func(_ pair, l *session.Lock) error { return l.StartUnlock() },
		"value":        func(_ pair, l *session.Lock) error { l.SetValue([]byte("v")); return l.Unlock(session.Value) },
		"SpoilValue":   func(_ pair, l *session.Lock) error { return l.Unlock(session.SpoilValue) },
		"Weaken":       func(_ pair, l *session.Lock) error { return l.Weaken(session.PR, nil) },
		"Convert":      func(p pair, l *session.Lock) error { return l.Convert(p.t.Context(), session.PR) },
		"StartConvert": func(p pair, l *session.Lock) error { return l.StartConvert(p.t.Context(), session.PR) },
		"NL, Unlock": func(p pair, l *session.Lock) error {
			return errors.Join(l.Convert(p.t.Context(), session.NL), l.Unlock())
		},
		"Logout": func(p pair, _ *session.Lock) error { return p.node.Logout(p.t.Context()) },
	}
	for taking, take := range takings {
		t.Run(taking, func(t *testing.T) {
			for ending, end := range endings {
				var g page
				withPair(t, oneServer, g.options(), func(t *testing.T, p pair) {
					l := take(p)
					g.dirty.Store(true)
					p.must(end(p, l))
					if p.lock(p.other, session.PR); g.dirty.Load() {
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
					p.lock(p.other, session.EX)
					return
				}
				p.got(p.other.TryLock(t.Context(), "r", session.EX))
			})
		})
	}
}

func TestGiveBack_BeforeADemotion(t *testing.T) {
	var lost atomic.Bool
	cache := &session.Cache{OnGiveBack: func(_ string, _, left session.Mode) { lost.Store(left == session.NL) }}
	withPair(t, oneServer, session.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
		l, theirs := p.lock(p.own, session.PR), p.lock(p.other, session.PR)
		first := inBackground(func() error { return theirs.Convert(t.Context(), session.EX) })
		second := inBackground(func() error { return l.Convert(t.Context(), session.EX, session.DemoteOnDeadlock) })
		if p.must(<-first); !lost.Load() {
			t.Error("another node writes before OnGiveBack")
		}
		p.must(errors.Join(theirs.Unlock(), <-second))
	})
}

func TestGiveBack_WeakenedLockStaysPersistent(t *testing.T) {
	withPair(t, oneServer, new(page).options(), func(t *testing.T, p pair) {
		p.must(p.lock(p.own, session.EX, session.Persistent).Convert(t.Context(), session.PR, session.Persistent))
		p.must(p.node.Logout(t.Context()))
		p.must(p.lock(p.other, session.PR).Unlock())
		_, err := p.other.TryLock(t.Context(), "r", session.EX)
		p.matches(err, session.ErrTryFailed)
	})
}

func (p pair) mount() *session.Mount {
	m, err := p.own.Mount(p.t.Context(), session.MountOptions{Journals: 2, OnRecover: func(context.Context, session.Recovery) error { return nil }})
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
				if p.must(m.Unmount(t.Context())); g.dirty.Load() || !unlocks && l.Mode() != session.EX {
					t.Errorf("%s, unlocked %v: dirty %v and in %v after Unmount", taking, unlocks, g.dirty.Load(), l.Mode())
				}
			})
		}
	}
}

// The remedy for a failed write-back leaves the journal to be replayed, also during Unmount.
func TestGiveBack_WithdrawsAfterAFailure(t *testing.T) {
	var m *session.Mount
	var withdrawn chan error
	cache := &session.Cache{OnGiveBack: func(string, session.Mode, session.Mode) { withdrawn <- m.Withdraw(context.Background()) }}
	withPair(t, oneServer, session.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
		m, withdrawn = p.mount(), make(chan error, 1)
		p.must(p.lock(p.own, session.EX, session.WithOwner(7)).Unlock())
		p.matches(m.Unmount(t.Context()), session.ErrNotMounted)
		p.must(<-withdrawn)
		_, err := p.other.Lock(p.within(time.Minute), "r", session.EX)
		p.matches(err, context.DeadlineExceeded)
	})
}

func TestGiveBack_OutlastsTheContextOfLogout(t *testing.T) {
	var written atomic.Bool
	cache := &session.Cache{OnGiveBack: func(string, session.Mode, session.Mode) { time.Sleep(20 * time.Second); written.Store(true) }}
	withPair(t, oneServer, session.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
		p.must(p.lock(p.own, session.EX).Unlock())
		p.matches(p.node.Logout(p.within(time.Second)), session.ErrUnavailable)
		if p.lock(p.other, session.EX); !written.Load() {
			t.Error("another node has the lock during OnGiveBack")
		}
		p.matches(p.node.Logout(t.Context()), session.ErrClosed)
		if time.Sleep(time.Minute); !p.c.Node("n1").Up() {
			t.Error("the node is fenced")
		}
	})
}

func TestGiveBack_RejectsRanges(t *testing.T) {
	for cache, want := range map[*session.Cache]error{{}: nil, new(page).options().Cache: session.ErrInvalid} {
		withPair(t, oneServer, session.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
			check := func(_ uint64, err error) {
				t.Helper()
				if !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			}
			check(p.own.RangeLock(t.Context(), "f", at(0, 9, session.RangeWrite)))
			check(p.own.TryRangeLock(t.Context(), "f", at(10, 19, session.RangeRead)))
			check(p.own.Flock(t.Context(), "f", 1, session.RangeWrite))
			check(p.own.TryFlock(t.Context(), "g", 1, session.RangeRead))
		})
	}
}
