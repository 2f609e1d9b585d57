//go:build e2e

package client_test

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

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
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
		u := boot(t, c, "n1", func(cfg *client.Config) {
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
			p.must(p.lock(p.own, client.EX).Unlock())
			end(p)
			p.must(errors.Join(p.node.Close(), p.node.Close()))
			log.want(t, count, "close releases nothing")
		})
	}
}

func TestTrap_CancelThenUnlock(t *testing.T) {
	withAndWithout(t, oneServer, func(t *testing.T, p pair) {
		for range 20 { // the converting goroutine may wake up for either reason
			theirs, l := p.lock(p.other, client.PR), p.lock(p.own, client.PR)
			ctx, cancel := context.WithCancel(t.Context())
			converted := inBackground(func() error { return l.Convert(ctx, client.EX) })
			cancel()
			p.must(l.Unlock())
			p.matches(<-converted, context.Canceled)
			p.matches(l.Valid(), client.ErrNotHeld)
			time.Sleep(100 * time.Millisecond)
			p.must(theirs.Convert(p.within(time.Minute), client.EX))
			p.must(theirs.Unlock())
		}
	})
}

func TestTrap_CancelThenOtherCalls(t *testing.T) {
	for name, next := range map[string]func(pair, *client.Lock) error{
		"Gulm.Unlock": func(p pair, _ *client.Lock) error { return p.own.Gulm().Unlock("r", 0, nil) },
		"UnlockWait":  func(p pair, l *client.Lock) error { return l.UnlockWait(p.t.Context()) },
		"Convert":     func(p pair, l *client.Lock) error { return l.Convert(p.t.Context(), client.NL) },
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, oneServer, client.JoinOptions{}, func(t *testing.T, p pair) {
				theirs := p.lock(p.other, client.PR)
				l, err := p.own.Gulm().State(t.Context(), "r", 0, client.PR)
				p.must(err)
				ctx, cancel := context.WithCancel(t.Context())
				converted := inBackground(func() error { _, err := p.own.Gulm().State(ctx, "r", 0, client.EX); return err })
				p.matches(next(p, l), client.ErrBusy)
				cancel()
				p.must(next(p, l))
				p.matches(<-converted, context.Canceled)
				time.Sleep(100 * time.Millisecond)
				p.must(theirs.Convert(p.within(time.Minute), client.EX))
			})
		})
	}
}

func TestTrap_UnlockBeforeCancel(t *testing.T) {
	withWarnings(t, func(t *testing.T, p pair, log *warnings) {
		theirs, l := p.lock(p.other, client.PR), p.lock(p.own, client.PR)
		converted := inBackground(func() error { return l.Convert(t.Context(), client.EX) })
		p.matches(l.Unlock(), client.ErrBusy)
		log.want(t, 1, "lock stays held")
		p.must(theirs.Unlock())
		p.must(<-converted)
	})
}

func TestTrap_LockDuringARollback(t *testing.T) {
	withWarnings(t, func(t *testing.T, p pair, log *warnings) {
		l := p.lock(p.own, client.EX)
		p.c.KillServer(p.c.Master())
		<-l.Context().Done()
		p.c.StartAll()
		second := inBackground(func() error { _, err := p.own.Lock(t.Context(), "r", client.EX); return err })
		time.Sleep(30 * time.Second)
		log.want(t, 1, "whose context has ended")
		p.must(l.Unlock())
		p.must(<-second)
	})
}

func TestTrap_RangeLockDuringAnOutage(t *testing.T) {
	withWarnings(t, func(t *testing.T, p pair, log *warnings) {
		r := client.Range{Owner: 1, End: 9, Kind: client.RangeWrite}
		_, err := p.other.RangeLock(t.Context(), "f", r)
		p.must(err)
		_, err = p.own.RangeLock(t.Context(), "f", client.Range{Owner: 1, Start: 10, End: 19, Kind: client.RangeWrite})
		p.must(err)
		r = client.Range{Owner: 1, End: 19, Kind: client.RangeRead} // a downgrade
		lock := func() error { _, err := p.own.RangeLock(p.within(time.Second), "f", r); return err }
		p.matches(lock(), context.DeadlineExceeded)
		time.Sleep(5 * time.Second)
		log.want(t, 0, "outlasts its context")

		result := inBackground(lock)
		p.c.KillServer(p.c.Master())
		p.matches(<-result, context.DeadlineExceeded, client.ErrLost)
		log.want(t, 1, "outlasts its context")
	})
}

// A mistake that no result can tell is logged also without Config.Log.
func TestTrap_WithoutALog(t *testing.T) {
	log := &warnings{}
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(log, nil)))
	inClusterWith(t, oneServer, func(t *testing.T, c *gulmtest.Cluster) {
		p := pair{user: boot(t, c, "n1", func(cfg *client.Config) { cfg.Log = nil })}
		ls, err := p.node.Join(t.Context(), "length unknown", client.JoinOptions{})
		p.must(err)
		l := p.lock(ls, client.EX)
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
	endings := map[string]func(pair, *client.Lock, client.Flag) error{
		"Unlock":  func(_ pair, l *client.Lock, f client.Flag) error { return l.Unlock(f) },
		"Weaken":  func(_ pair, l *client.Lock, f client.Flag) error { return l.Weaken(client.PR, nil, f) },
		"Convert": func(p pair, l *client.Lock, f client.Flag) error { return l.Convert(p.t.Context(), client.PR, f) },
		"another mode": func(p pair, l *client.Lock, f client.Flag) error {
			p.lock(p.other, client.CR)
			return errors.Join(l.Convert(p.t.Context(), client.EX, f, client.OrShared), l.Unlock())
		},
	}
	for _, cache := range []*client.Cache{nil, {}, {OnGiveBack: func(string, client.Mode, client.Mode) {}}} {
		for name, end := range endings {
			for _, flag := range []client.Flag{0, client.Value} {
				for sets, want := range map[bool]client.Status{true: 0, false: client.ValueNotValid} {
					withPair(t, oneServer, client.JoinOptions{Cache: cache, KeepValues: true}, func(t *testing.T, p pair) {
						p.must(p.lock(p.other, client.EX).Unlock(client.SpoilValue))
						l := p.lock(p.own, client.PW, flag)
						if sets {
							l.SetValue([]byte("new"))
						}
						p.must(end(p, l, flag))
						if r := p.lock(p.other, client.PR, client.Value); r.Status() != want || bytes.HasPrefix(r.Value(), []byte("new")) != sets {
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
		p.lock(p.other, client.NL)
		l := p.lock(p.own, client.PR)
		l.SetValue([]byte("lost"))
		p.matches(l.Unlock(), client.ErrInvalid)
		p.must(p.lock(p.other, client.EX).Unlock())

		l = p.lock(p.own, client.PR)
		l.SetValue([]byte("new"))
		p.must(errors.Join(l.Convert(t.Context(), client.EX), l.Unlock()))
		if value := p.lock(p.other, client.PR, client.Value).Value(); !bytes.HasPrefix(value, []byte("new")) {
			t.Errorf("the block is %q", value)
		}
	})
}

func TestValue_NeitherReadNorSetIsNotWritten(t *testing.T) {
	const value = client.Value
	convert := func(mode client.Mode, flags client.Flag) func(pair, *client.Lock) error {
		return func(p pair, l *client.Lock) error {
			return errors.Join(l.Convert(p.t.Context(), mode, flags), l.Unlock(value))
		}
	}
	unlock := func(_ pair, l *client.Lock) error { return l.Unlock(value) }
	cases := map[string]struct {
		from    client.Mode
		options []client.Option
		end     func(pair, *client.Lock) error
		want    string
		status  client.Status
	}{
		"Unlock":       {from: client.EX, end: unlock, want: "old"},
		"Unlock in PW": {from: client.PW, end: unlock, want: "old"},
		"UnlockWait":   {from: client.EX, end: func(p pair, l *client.Lock) error { return l.UnlockWait(p.t.Context(), value) }, want: "old"},
		"Weaken": {from: client.EX, want: "old", end: func(_ pair, l *client.Lock) error {
			return errors.Join(l.Weaken(client.PW, nil, value), l.Weaken(client.PR, nil, value), l.Unlock())
		}},
		"Convert down":     {from: client.EX, end: convert(client.PR, value), want: "old"},
		"Convert in place": {from: client.EX, end: convert(client.EX, value), want: "old"},
		"Convert up":       {from: client.PW, end: convert(client.EX, value|client.OrShared), want: "old"},
		"another mode": {from: client.PW, want: "old", status: client.ValueNotValid, end: func(p pair, l *client.Lock) error {
			reader := p.lock(p.other, client.CR)
			return errors.Join(convert(client.EX, value|client.OrShared)(p, l), reader.Unlock())
		}},
		"SpoilValue": {from: client.EX, want: "old", status: client.ValueNotValid, end: func(_ pair, l *client.Lock) error {
			return l.Unlock(value, client.SpoilValue)
		}},
		"zeros that are set": {from: client.EX, end: func(_ pair, l *client.Lock) error { l.SetValue(nil); return l.Unlock(value) }},
		"the kernel":         {from: client.EX, options: []client.Option{client.Internal().Number(machine.FirstOwnNumber)}, end: unlock},
	}
	for name, c := range cases {
		for _, cache := range []*client.Cache{nil, {OnGiveBack: func(string, client.Mode, client.Mode) {}}} {
			withPair(t, oneServer, client.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
				writer := p.lock(p.other, client.EX, value)
				writer.SetValue([]byte("old"))
				p.must(writer.Convert(t.Context(), client.NL, value))
				p.must(p.lock(p.own, client.EX).Unlock()) // a cache now owes OnGiveBack
				l, err := p.own.Lock(t.Context(), "r", c.from, c.options...)
				p.must(err)
				p.must(c.end(p, l))
				reader := p.lock(p.other, client.PR, value)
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
	flushes := &client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { time.Sleep(time.Second); dirty.Store(false) }}
	for _, cache := range []*client.Cache{nil, {}, flushes} {
		for value, want := range map[string]client.Status{"": 0, "new": 0, strings.Repeat("x", 33): client.ValueNotValid} {
			withPair(t, oneServer, client.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
				p.must(p.lock(p.own, client.EX).Unlock())
				dirty.Store(cache == flushes)
				l := p.lock(p.own, client.PR)
				p.matches(l.Weaken(client.EX, nil), client.ErrInvalid)
				p.must(l.Unlock())

				l = p.lock(p.own, client.EX)
				done, flag := make(chan struct{}), client.Flag(0)
				if value != "" {
					l.SetValue([]byte(value))
					flag = client.Value
				}
				p.must(l.Weaken(client.PR, func() { close(done) }, flag))
				<-done
				reader := p.lock(p.other, client.PR, client.Value)
				if l.Mode() != client.PR || dirty.Load() || reader.Status() != want || want == 0 && !bytes.HasPrefix(reader.Value(), []byte(value)) {
					t.Errorf("cache %v: in %v, dirty %v; the reader has %q, %v", cache, l.Mode(), dirty.Load(), reader.Value(), reader.Status())
				}
				p.matches(reader.TryConvert(t.Context(), client.EX), client.ErrTryFailed)
				p.must(l.Unlock())
				p.must(reader.Convert(p.within(time.Minute), client.EX))
			})
		}
	}
}

func TestTrap_Timeouts(t *testing.T) {
	var results chan error
	withPair(t, oneServer, client.JoinOptions{OnResult: func(_ *client.Lock, err error) { results <- err }}, func(t *testing.T, p pair) {
		results = make(chan error, 1) // of the bubble, or its time would stand still
		ctx, second, r := t.Context(), client.WithTimeout(time.Second), client.Range{Owner: 1, Kind: client.RangeWrite}
		errOf := func(_ any, err error) error { return err }
		p.lock(p.other, client.PR)
		p.must(errOf(p.other.RangeLock(ctx, "f", r)))
		p.must(errOf(p.own.StartLock(ctx, "r", client.EX, second)))
		for _, err := range []error{
			<-results,
			errOf(p.own.Lock(ctx, "r", client.EX, second)),
			errOf(p.own.LockSet(ctx, []client.SetEntry{{Name: "r", Mode: client.EX}}, second)),
			errOf(p.own.RangeLock(ctx, "f", r, second)),
			p.lock(p.own, client.PR).Convert(ctx, client.EX, second),
		} {
			p.matches(err, client.ErrTimedOut, context.DeadlineExceeded)
			if errors.Is(err, client.ErrUnavailable) || errors.Is(gulmerr.FromStatus(gulmerr.ToStatus(err)), client.ErrUnavailable) {
				t.Errorf("contention counts as an outage: %v", err)
			}
		}
		spent := errOf(p.own.Lock(ctx, "r", client.EX, client.WithTimeout(0)))
		p.matches(spent, client.ErrInvalid, context.DeadlineExceeded)
		if _, err := p.own.Lock(p.within(time.Second), "r", client.EX); errors.Is(errors.Join(err, spent), client.ErrTimedOut) {
			t.Error("a loop that retries after ErrTimedOut would spin when its context has ended")
		}

		l, err := p.own.StartLock(ctx, "r", client.EX)
		p.must(errors.Join(err, l.Cancel()))
		p.matches(<-results, client.ErrCanceled)
	})
}
