//go:build e2e

package session_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/session"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
)

// warnings collects the log of a node.
type warnings struct{ proctest.Log }

func (w *warnings) want(t *testing.T, count int, part string) {
	t.Helper()
	synctest.Wait()
	if strings.Count(w.String(), part) != count {
		t.Errorf("want %q %d times in the log:\n%s", part, count, w)
	}
}

func withWarnings(t *testing.T, test func(*testing.T, pair, *warnings)) {
	inClusterWith(t, oneServer, func(t *testing.T, c *gulmtest.Cluster) {
		log := &warnings{}
		u := boot(t, c, "n1", func(cfg *session.Config) {
			cfg.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		})
		test(t, pair{user: u, c: c, own: u.ls, other: boot(t, c, "n2").ls}, log)
	})
}

// matches checks that err matches all targets.
func (p pair) matches(err error, targets ...error) {
	p.t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			p.t.Errorf("error is %v, want %v", err, target)
		}
	}
}

// inBackground starts a call, and returns when the servers have its request.
func inBackground(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	time.Sleep(100 * time.Millisecond)
	return result
}

func TestTrap_Close(t *testing.T) {
	for count, end := range []func(pair){func(p pair) { p.must(p.node.Logout(p.t.Context())) }, func(pair) {}} {
		withWarnings(t, func(t *testing.T, p pair, log *warnings) {
			p.must(p.lock(p.own, session.EX).Unlock())
			end(p)
			p.must(errors.Join(p.node.Close(), p.node.Close()))
			log.want(t, count, "close releases nothing")
		})
	}
}

func TestTrap_CancelThenUnlock(t *testing.T) {
	withAndWithout(t, oneServer, func(t *testing.T, p pair) {
		for range 20 { // the converting goroutine may wake up for either reason
			theirs, l := p.lock(p.other, session.PR), p.lock(p.own, session.PR)
			ctx, cancel := context.WithCancel(t.Context())
			converted := inBackground(func() error { return l.Convert(ctx, session.EX) })
			cancel()
			p.must(l.Unlock())
			p.matches(<-converted, context.Canceled)
			p.matches(l.Valid(), session.ErrNotHeld)
			time.Sleep(100 * time.Millisecond)
			p.must(theirs.Convert(p.within(time.Minute), session.EX))
			p.must(theirs.Unlock())
		}
	})
}

func TestTrap_CancelThenOtherCalls(t *testing.T) {
	for name, next := range map[string]func(pair, *session.Lock) error{
		"Gulm.Unlock": func(p pair, _ *session.Lock) error { return p.own.Gulm().Unlock("r", 0, nil) },
		"UnlockWait":  func(p pair, l *session.Lock) error { return l.UnlockWait(p.t.Context()) },
		"Convert":     func(p pair, l *session.Lock) error { return l.Convert(p.t.Context(), session.NL) },
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, oneServer, session.JoinOptions{}, func(t *testing.T, p pair) {
				theirs := p.lock(p.other, session.PR)
				l, err := p.own.Gulm().State(t.Context(), "r", 0, session.PR)
				p.must(err)
				ctx, cancel := context.WithCancel(t.Context())
				converted := inBackground(func() error { _, err := p.own.Gulm().State(ctx, "r", 0, session.EX); return err })
				p.matches(next(p, l), session.ErrBusy)
				cancel()
				p.must(next(p, l))
				p.matches(<-converted, context.Canceled)
				time.Sleep(100 * time.Millisecond)
				p.must(theirs.Convert(p.within(time.Minute), session.EX))
			})
		})
	}
}

func TestTrap_UnlockBeforeCancel(t *testing.T) {
	withWarnings(t, func(t *testing.T, p pair, log *warnings) {
		theirs, l := p.lock(p.other, session.PR), p.lock(p.own, session.PR)
		converted := inBackground(func() error { return l.Convert(t.Context(), session.EX) })
		p.matches(l.Unlock(), session.ErrBusy)
		log.want(t, 1, "lock stays held")
		p.must(theirs.Unlock())
		p.must(<-converted)
	})
}

func TestTrap_LockDuringARollback(t *testing.T) {
	withWarnings(t, func(t *testing.T, p pair, log *warnings) {
		l := p.lock(p.own, session.EX)
		p.c.KillServer(p.c.Master())
		<-l.Context().Done()
		p.c.StartAll()
		second := inBackground(func() error { _, err := p.own.Lock(t.Context(), "r", session.EX); return err })
		time.Sleep(30 * time.Second)
		log.want(t, 1, "whose context has ended")
		p.must(l.Unlock())
		p.must(<-second)
	})
}

func TestTrap_RangeLockDuringAnOutage(t *testing.T) {
	withWarnings(t, func(t *testing.T, p pair, log *warnings) {
		r := session.Range{Owner: 1, End: 9, Kind: session.RangeWrite}
		_, err := p.other.RangeLock(t.Context(), "f", r)
		p.must(err)
		_, err = p.own.RangeLock(t.Context(), "f", session.Range{Owner: 1, Start: 10, End: 19, Kind: session.RangeWrite})
		p.must(err)
		r = session.Range{Owner: 1, End: 19, Kind: session.RangeRead} // a downgrade
		lock := func() error { _, err := p.own.RangeLock(p.within(time.Second), "f", r); return err }
		p.matches(lock(), context.DeadlineExceeded)
		time.Sleep(5 * time.Second)
		log.want(t, 0, "outlasts its context")

		result := inBackground(lock)
		p.c.KillServer(p.c.Master())
		p.matches(<-result, context.DeadlineExceeded, session.ErrLost)
		log.want(t, 1, "outlasts its context")
	})
}

// A mistake that no result can tell is logged also without Config.Log.
func TestTrap_WithoutALog(t *testing.T) {
	log := &warnings{}
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(log, nil)))
	inClusterWith(t, oneServer, func(t *testing.T, c *gulmtest.Cluster) {
		p := pair{user: boot(t, c, "n1", func(cfg *session.Config) { cfg.Log = nil })}
		ls, err := p.node.Join(t.Context(), "length unknown", session.JoinOptions{})
		p.must(err)
		l := p.lock(ls, session.EX)
		l.SetValue(make([]byte, 200))
		p.must(l.Unlock())
		time.Sleep(time.Second)
		p.must(p.node.Close())
		log.want(t, 1, "value is too long")
		log.want(t, 1, "close releases nothing")
		log.want(t, 2, "msg=")
	})
}

func TestValue_WrittenOnlyAfterSetValue(t *testing.T) {
	endings := map[string]func(pair, *session.Lock, session.Flag) error{
		"Unlock":  func(_ pair, l *session.Lock, f session.Flag) error { return l.Unlock(f) },
		"Weaken":  func(_ pair, l *session.Lock, f session.Flag) error { return l.Weaken(session.PR, nil, f) },
		"Convert": func(p pair, l *session.Lock, f session.Flag) error { return l.Convert(p.t.Context(), session.PR, f) },
		"another mode": func(p pair, l *session.Lock, f session.Flag) error {
			p.lock(p.other, session.CR)
			return errors.Join(l.Convert(p.t.Context(), session.EX, f, session.OrShared), l.Unlock())
		},
	}
	for _, cache := range []*session.Cache{nil, {}, {OnGiveBack: func(string, session.Mode, session.Mode) {}}} {
		for name, end := range endings {
			for _, flag := range []session.Flag{0, session.Value} {
				for sets, want := range map[bool]session.Status{true: 0, false: session.ValueNotValid} {
					withPair(t, oneServer, session.JoinOptions{Cache: cache, KeepValues: true}, func(t *testing.T, p pair) {
						p.must(p.lock(p.other, session.EX).Unlock(session.SpoilValue))
						l := p.lock(p.own, session.PW, flag)
						if sets {
							l.SetValue([]byte("new"))
						}
						p.must(end(p, l, flag))
						if r := p.lock(p.other, session.PR, session.Value); r.Status() != want || bytes.HasPrefix(r.Value(), []byte("new")) != sets {
							t.Errorf("%s, flags %#x, SetValue %v, cache %v: the block is %q, %v", name, flag, sets, cache, r.Value(), r.Status())
						}
					})
				}
			}
		}
	}
}

func TestValue_SetByAReader(t *testing.T) {
	withAndWithout(t, oneServer, func(t *testing.T, p pair) {
		p.lock(p.other, session.NL)
		l := p.lock(p.own, session.PR)
		l.SetValue([]byte("lost"))
		p.matches(l.Unlock(), session.ErrInvalid)
		p.must(p.lock(p.other, session.EX).Unlock())

		l = p.lock(p.own, session.PR)
		l.SetValue([]byte("new"))
		p.must(errors.Join(l.Convert(t.Context(), session.EX), l.Unlock()))
		if value := p.lock(p.other, session.PR, session.Value).Value(); !bytes.HasPrefix(value, []byte("new")) {
			t.Errorf("the block is %q", value)
		}
	})
}

func TestValue_NeitherReadNorSetIsNotWritten(t *testing.T) {
	const value = session.Value
	convert := func(mode session.Mode, flags session.Flag) func(pair, *session.Lock) error {
		return func(p pair, l *session.Lock) error {
			return errors.Join(l.Convert(p.t.Context(), mode, flags), l.Unlock(value))
		}
	}
	unlock := func(_ pair, l *session.Lock) error { return l.Unlock(value) }
	cases := map[string]struct {
		from    session.Mode
		options []session.Option
		end     func(pair, *session.Lock) error
		want    string
		status  session.Status
	}{
		"Unlock":       {from: session.EX, end: unlock, want: "old"},
		"Unlock in PW": {from: session.PW, end: unlock, want: "old"},
		"UnlockWait":   {from: session.EX, end: func(p pair, l *session.Lock) error { return l.UnlockWait(p.t.Context(), value) }, want: "old"},
		"Weaken": {from: session.EX, want: "old", end: func(_ pair, l *session.Lock) error {
			return errors.Join(l.Weaken(session.PW, nil, value), l.Weaken(session.PR, nil, value), l.Unlock())
		}},
		"Convert down":     {from: session.EX, end: convert(session.PR, value), want: "old"},
		"Convert in place": {from: session.EX, end: convert(session.EX, value), want: "old"},
		"Convert up":       {from: session.PW, end: convert(session.EX, value|session.OrShared), want: "old"},
		"another mode": {from: session.PW, want: "old", status: session.ValueNotValid, end: func(p pair, l *session.Lock) error {
			reader := p.lock(p.other, session.CR)
			return errors.Join(convert(session.EX, value|session.OrShared)(p, l), reader.Unlock())
		}},
		"SpoilValue": {from: session.EX, want: "old", status: session.ValueNotValid, end: func(_ pair, l *session.Lock) error {
			return l.Unlock(value, session.SpoilValue)
		}},
		"zeros that are set": {from: session.EX, end: func(_ pair, l *session.Lock) error { l.SetValue(nil); return l.Unlock(value) }},
		"the kernel":         {from: session.EX, options: []session.Option{session.WithNumber(session.FirstOwnNumber)}, end: unlock},
	}
	for name, c := range cases {
		for _, cache := range []*session.Cache{nil, {OnGiveBack: func(string, session.Mode, session.Mode) {}}} {
			withPair(t, oneServer, session.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
				writer := p.lock(p.other, session.EX, value)
				writer.SetValue([]byte("old"))
				p.must(writer.Convert(t.Context(), session.NL, value))
				p.must(p.lock(p.own, session.EX).Unlock()) // a cache now owes OnGiveBack
				l, err := p.own.Lock(t.Context(), "r", c.from, c.options...)
				p.must(err)
				p.must(c.end(p, l))
				reader := p.lock(p.other, session.PR, value)
				if got := strings.TrimRight(string(reader.Value()), "\x00"); got != c.want || reader.Status() != c.status {
					t.Errorf("%s, cache %v: the block is %q, %v; want %q, %v", name, cache != nil, got, reader.Status(), c.want, c.status)
				}
			})
		}
	}
}

// A cache changes no result of Weaken, also while it owes OnGiveBack for an earlier caller.
func TestTrap_WeakenWithACache(t *testing.T) {
	var dirty atomic.Bool
	flushes := &session.Cache{OnGiveBack: func(string, session.Mode, session.Mode) { time.Sleep(time.Second); dirty.Store(false) }}
	for _, cache := range []*session.Cache{nil, {}, flushes} {
		for value, want := range map[string]session.Status{"": 0, "new": 0, strings.Repeat("x", 33): session.ValueNotValid} {
			withPair(t, oneServer, session.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
				p.must(p.lock(p.own, session.EX).Unlock())
				dirty.Store(cache == flushes)
				l := p.lock(p.own, session.PR)
				p.matches(l.Weaken(session.EX, nil), session.ErrInvalid)
				p.must(l.Unlock())

				l = p.lock(p.own, session.EX)
				done, flag := make(chan struct{}), session.Flag(0)
				if value != "" {
					l.SetValue([]byte(value))
					flag = session.Value
				}
				p.must(l.Weaken(session.PR, func() { close(done) }, flag))
				<-done
				reader := p.lock(p.other, session.PR, session.Value)
				if l.Mode() != session.PR || dirty.Load() || reader.Status() != want || want == 0 && !bytes.HasPrefix(reader.Value(), []byte(value)) {
					t.Errorf("cache %v: in %v, dirty %v; the reader has %q, %v", cache, l.Mode(), dirty.Load(), reader.Value(), reader.Status())
				}
				p.matches(reader.TryConvert(t.Context(), session.EX), session.ErrTryFailed)
				p.must(l.Unlock())
				p.must(reader.Convert(p.within(time.Minute), session.EX))
			})
		}
	}
}

func TestTrap_Timeouts(t *testing.T) {
	var results chan error
	withPair(t, oneServer, session.JoinOptions{OnResult: func(_ *session.Lock, err error) { results <- err }}, func(t *testing.T, p pair) {
		results = make(chan error, 1) // of the bubble, or its time would stand still
		ctx, second, r := t.Context(), session.WithTimeout(time.Second), session.Range{Owner: 1, Kind: session.RangeWrite}
		errOf := func(_ any, err error) error { return err }
		p.lock(p.other, session.PR)
		p.must(errOf(p.other.RangeLock(ctx, "f", r)))
		p.must(errOf(p.own.StartLock(ctx, "r", session.EX, second)))
		for _, err := range []error{
			<-results,
			errOf(p.own.Lock(ctx, "r", session.EX, second)),
			errOf(p.own.LockSet(ctx, []session.SetEntry{{Name: "r", Mode: session.EX}}, second)),
			errOf(p.own.RangeLock(ctx, "f", r, second)),
			p.lock(p.own, session.PR).Convert(ctx, session.EX, second),
		} {
			p.matches(err, session.ErrTimedOut, context.DeadlineExceeded)
			if errors.Is(err, session.ErrUnavailable) || errors.Is(gulmerr.FromStatus(gulmerr.ToStatus(err)), session.ErrUnavailable) {
				t.Errorf("contention counts as an outage: %v", err)
			}
		}
		spent := errOf(p.own.Lock(ctx, "r", session.EX, session.WithTimeout(0)))
		p.matches(spent, session.ErrInvalid, context.DeadlineExceeded)
		if _, err := p.own.Lock(p.within(time.Second), "r", session.EX); errors.Is(errors.Join(err, spent), session.ErrTimedOut) {
			t.Error("a loop that retries after ErrTimedOut would spin when its context has ended")
		}

		l, err := p.own.StartLock(ctx, "r", session.EX)
		p.must(errors.Join(err, l.Cancel()))
		p.matches(<-results, session.ErrCanceled)
	})
}
