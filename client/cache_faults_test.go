//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
)

// slowCache returns a cache whose OnGiveBack takes a second.
func slowCache(size int) *client.Cache {
	return &client.Cache{Size: size, OnGiveBack: func(string, client.Mode, client.Mode) { time.Sleep(time.Second) }}
}

// lockLater requests the resource in the background. The channel gets the lock, or nil after an error.
func (p pair) lockLater(ls *client.Lockspace, mode client.Mode) <-chan *client.Lock {
	got, ctx := make(chan *client.Lock, 1), p.within(time.Minute)
	go func() {
		l, _ := ls.Lock(ctx, "r", mode)
		got <- l
	}()
	return got
}

// TestCache_UnlockDuringGiveBack: such a lock is not given back a second time, by eviction or by Leave.
func TestCache_UnlockDuringGiveBack(t *testing.T) {
	withPair(t, oneServer, client.JoinOptions{Cache: slowCache(1)}, func(t *testing.T, p pair) {
		p.must(p.lock(p.own, client.EX).Unlock())
		reader := p.lock(p.own, client.PR)
		theirs := p.lockLater(p.other, client.PR)
		time.Sleep(100 * time.Millisecond)
		p.must(reader.Unlock())
		for _, name := range []string{"a", "b"} {
			l, err := p.own.Lock(t.Context(), name, client.EX)
			p.must(err)
			p.must(l.Unlock())
		}
		p.must(p.own.Leave(p.within(time.Minute)))
		if <-theirs == nil {
			t.Error("n2 has not got the lock")
		}
	})
}

// loseReplies lets the servers apply what n1 sends during f, and then ends its stream before the replies arrive.
func (p pair) loseReplies(f func()) {
	p.c.Net.SetDelay(p.c.Master(), "n1", 300*time.Millisecond, 0)
	f()
	time.Sleep(100 * time.Millisecond)
	p.c.Net.Partition([]string{"n1"}, []string{p.c.Master()})
	p.c.Net.Break("n1", p.c.Master())
	p.c.Net.SetDelay(p.c.Master(), "n1", 0, 0)
}

// TestResume_RepeatedGrantIsNoAnswer: the grant of a weakening, which a new stream repeats, does not complete a later conversion to the
// same mode.
func TestResume_RepeatedGrantIsNoAnswer(t *testing.T) {
	// Each case leaves its caller a lock in PR, which the servers have in PW.
	for name, weaken := range map[string]func(p pair) *client.Lock{
		"cache": func(p pair) *client.Lock {
			p.must(p.lock(p.own, client.EX).Unlock())
			l := p.lock(p.own, client.PW)
			p.c.Net.SetDelay(p.c.Master(), "n1", 300*time.Millisecond, 0)
			p.lock(p.other, client.CR) // after the callback has arrived, and before the reply to the weakening does
			p.loseReplies(func() {})
			p.must(l.Unlock())
			return p.lock(p.own, client.PR)
		},
		"Weaken": func(p pair) *client.Lock {
			l := p.lock(p.own, client.EX, client.Value)
			p.loseReplies(func() { p.must(l.Weaken(client.PW, nil)) })
			p.must(l.Weaken(client.PR, nil))
			return l
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, oneServer, client.JoinOptions{Cache: &client.Cache{}}, func(t *testing.T, p pair) {
				l := weaken(p)
				theirs := p.lockLater(p.other, client.PR)
				time.Sleep(10 * time.Millisecond)
				converted, ctx := make(chan error, 1), p.within(time.Minute)
				go func() { converted <- l.Convert(ctx, client.PW) }()
				time.Sleep(10 * time.Millisecond)
				p.c.Net.HealAll()
				reader := <-theirs
				if reader == nil || len(converted) > 0 {
					t.Fatalf("n2 has PR: %v; n1 has %v", reader != nil, l.Mode())
				}
				p.must(reader.Unlock())
				p.must(<-converted)
			})
		})
	}
}

// TestResume_GrantWhileAway: a conversion is granted while its node has no stream, whether or not it knows that the request waits.
func TestResume_GrantWhileAway(t *testing.T) {
	for _, knows := range []bool{false, true} {
		withPair(t, oneServer, client.JoinOptions{}, func(t *testing.T, p pair) {
			l, reader := p.lock(p.own, client.PR), p.lock(p.other, client.PR)
			converted, ctx := make(chan error, 1), p.within(time.Minute)
			p.loseReplies(func() {
				go func() { converted <- l.Convert(ctx, client.EX) }()
				if knows {
					time.Sleep(time.Second)
				}
			})
			p.must(reader.UnlockWait(t.Context()))
			p.c.Net.HealAll()
			p.must(<-converted)
		})
	}
}

// TestCache_RefusedValueSpoilsTheBlock: the node learns only from the servers that a value is too long.
func TestCache_RefusedValueSpoilsTheBlock(t *testing.T) {
	options := client.JoinOptions{Cache: &client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) {}}}
	for length, want := range map[int]client.Status{32: 0, 33: client.ValueNotValid} {
		withPair(t, oneServer, options, func(t *testing.T, p pair) {
			reader := p.lock(p.other, client.EX)
			reader.SetValue([]byte("old"))
			p.must(reader.Convert(t.Context(), client.NL, client.Value))
			p.c.Net.SetDelay(p.c.Master(), "n1", time.Millisecond, 0)
			p.must(p.lock(p.own, client.EX).Unlock())
			l, value := p.lock(p.own, client.EX), strings.Repeat("x", length)
			theirs := make(chan error, 1)
			go func() { theirs <- reader.Convert(t.Context(), client.PR, client.Value) }()
			<-l.Blocking()
			l.SetValue([]byte(value))
			p.must(l.Unlock(client.Value))
			p.must(<-theirs)
			if reader.Status() != want || want == 0 && string(reader.Value()) != value {
				t.Errorf("after a value of %d bytes: %q, %v", length, reader.Value(), reader.Status())
			}
		})
	}
}

func TestCache_LogoutInCallback(t *testing.T) {
	var written atomic.Int32
	loggedOut := make(chan error, 1)
	options := client.JoinOptions{
		Cache:      &client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { time.Sleep(time.Second); written.Add(1) }},
		OnBlocking: func(l *client.Lock, _ client.Mode) { loggedOut <- l.Lockspace().Node().Logout(context.Background()) },
	}
	withPair(t, oneServer, options, func(t *testing.T, p pair) {
		for i := range 3 {
			l, err := p.own.Lock(t.Context(), fmt.Sprint(i), client.EX)
			p.must(err)
			p.must(l.Unlock())
		}
		p.lock(p.own, client.EX)
		if p.lock(p.other, client.EX); written.Load() != 4 {
			t.Errorf("logged out after %d of 4 calls of OnGiveBack", written.Load())
		}
		p.must(<-loggedOut)
	})
}

// TestCache_WeakeningTellsValueNotValid: also under a kept EX, and without waiting for OnGiveBack.
func TestCache_WeakeningTellsValueNotValid(t *testing.T) {
	for name, cache := range map[string]*client.Cache{"plain": nil, "cache": slowCache(0)} {
		for flag, want := range map[client.Flag]client.Status{client.Value: 0, client.SpoilValue: client.ValueNotValid} {
			t.Run(fmt.Sprint(name, " ", want), func(t *testing.T) {
				withPair(t, oneServer, client.JoinOptions{Cache: cache}, func(t *testing.T, p pair) {
					p.must(p.lock(p.other, client.EX).Convert(t.Context(), client.NL, flag))
					p.must(p.lock(p.own, client.EX).Unlock())
					l := p.lock(p.own, client.PR)
					p.must(l.Convert(p.within(time.Second/2), client.CR, client.Value))
					if l.Status() != want || l.Value() != nil {
						t.Errorf("status %v, value %q", l.Status(), l.Value())
					}
					if p.must(l.Convert(t.Context(), client.NL)); l.Status() != 0 {
						t.Errorf("status %v without the flag", l.Status())
					}
					p.must(errors.Join(l.Unlock(), p.own.Leave(t.Context())))
				})
			})
		}
	}
}
