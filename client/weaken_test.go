//go:build e2e

package client_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
)

// TestWeaken_ValueOfUnknownLength: the servers get the new mode whether or not the value fits.
func TestWeaken_ValueOfUnknownLength(t *testing.T) {
	fits, long := strings.Repeat("x", 32), strings.Repeat("x", 33)
	for _, c := range []struct {
		mode        client.Mode
		value, want string
		status      client.Status
	}{
		{client.PR, fits, fits, 0},
		{client.PW, fits, fits, 0},
		{client.PR, long, "old", client.ValueNotValid},
		{client.PW, long, "old", 0},
	} {
		t.Run(fmt.Sprint(c.mode, len(c.value)), func(t *testing.T) {
			withPair(t, oneServer, client.JoinOptions{}, func(t *testing.T, p pair) {
				reader := p.lock(p.other, client.EX)
				reader.SetValue([]byte("old"))
				p.must(reader.Convert(t.Context(), client.NL, client.Value))
				l := p.lock(p.own, client.EX)
				theirs, done := make(chan error, 1), make(chan struct{})
				ctx := p.within(time.Minute)
				go func() { theirs <- reader.Convert(ctx, client.CR, client.Value) }()
				<-l.Blocking()

				l.SetValue([]byte(c.value))
				p.must(l.Weaken(c.mode, func() { close(done) }, client.Value))
				p.must(<-theirs)
				<-done
				if got := strings.TrimRight(string(reader.Value()), "\x00"); got != c.want || reader.Status() != c.status {
					t.Errorf("the reader has %q, %v; want %q, %v", got, reader.Status(), c.want, c.status)
				}
			})
		})
	}
}

// TestWeaken_RefusedValueKeepsALaterMode: nothing weakens the lock after the conversion that follows.
func TestWeaken_RefusedValueKeepsALaterMode(t *testing.T) {
	withPair(t, oneServer, client.JoinOptions{}, func(t *testing.T, p pair) {
		l := p.lock(p.own, client.EX)
		p.c.Net.SetDelay(p.c.Master(), "n1", 100*time.Millisecond, 0)
		l.SetValue(make([]byte, 33))
		p.must(l.Weaken(client.NL, nil, client.Value))
		p.must(l.Convert(p.within(time.Minute), client.EX))
		if _, err := p.other.Lock(p.within(5*time.Second), "r", client.CR); err == nil {
			t.Error("CR is granted beside EX")
		}
	})
}

func TestWeaken_ValueOfKnownLength(t *testing.T) {
	withPair(t, oneServer, client.JoinOptions{ValueLen: 8}, func(t *testing.T, p pair) {
		l := p.lock(p.own, client.EX)
		l.SetValue(make([]byte, 9))
		if err := l.Weaken(client.NL, nil, client.Value); !errors.Is(err, client.ErrInvalid) || l.Mode() != client.EX {
			t.Errorf("%v after %v", l.Mode(), err)
		}
		l.SetValue(make([]byte, 8))
		p.must(l.Weaken(client.NL, nil, client.Value))
		p.lock(p.other, client.EX)
	})
}
