//go:build e2e

package session_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client/internal/session"
)

// TestWeaken_ValueOfUnknownLength: the servers get the new mode whether or not the value fits.
func TestWeaken_ValueOfUnknownLength(t *testing.T) {
	fits, long := strings.Repeat("x", 32), strings.Repeat("x", 33)
	for _, c := range []struct {
		mode        session.Mode
		value, want string
		status      session.Status
	}{
		{session.PR, fits, fits, 0},
		{session.PW, fits, fits, 0},
		{session.PR, long, "old", session.ValueNotValid},
		{session.PW, long, "old", 0},
	} {
		t.Run(fmt.Sprint(c.mode, len(c.value)), func(t *testing.T) {
			withPair(t, oneServer, session.JoinOptions{}, func(t *testing.T, p pair) {
				reader := p.lock(p.other, session.EX)
				reader.SetValue([]byte("old"))
				p.must(reader.Convert(t.Context(), session.NL, session.Value))
				l := p.lock(p.own, session.EX)
				theirs, done := make(chan error, 1), make(chan struct{})
				ctx := p.within(time.Minute)
				go func() { theirs <- reader.Convert(ctx, session.CR, session.Value) }()
				<-l.Blocking()

				l.SetValue([]byte(c.value))
				p.must(l.Weaken(c.mode, func() { close(done) }, session.Value))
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
	withPair(t, oneServer, session.JoinOptions{}, func(t *testing.T, p pair) {
		l := p.lock(p.own, session.EX)
		p.c.Net.SetDelay(p.c.Master(), "n1", 100*time.Millisecond, 0)
		l.SetValue(make([]byte, 33))
		p.must(l.Weaken(session.NL, nil, session.Value))
		p.must(l.Convert(p.within(time.Minute), session.EX))
		if _, err := p.other.Lock(p.within(5*time.Second), "r", session.CR); err == nil {
			t.Error("CR is granted beside EX")
		}
	})
}

func TestWeaken_ValueOfKnownLength(t *testing.T) {
	withPair(t, oneServer, session.JoinOptions{ValueLen: 8}, func(t *testing.T, p pair) {
		l := p.lock(p.own, session.EX)
		l.SetValue(make([]byte, 9))
		if err := l.Weaken(session.NL, nil, session.Value); !errors.Is(err, session.ErrInvalid) || l.Mode() != session.EX {
			t.Errorf("%v after %v", l.Mode(), err)
		}
		l.SetValue(make([]byte, 8))
		p.must(l.Weaken(session.NL, nil, session.Value))
		p.lock(p.other, session.EX)
	})
}
