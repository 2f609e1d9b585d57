//go:build e2e

package client_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
)

// withAndWithoutResume runs a test twice. during runs a function, the second time with n1 losing all results until it has resumed.
func withAndWithoutResume(t *testing.T, test func(t *testing.T, p pair, results <-chan error, during func(func()))) {
	t.Helper()
	for name, resumes := range map[string]bool{"connected": false, "resumed": true} {
		t.Run(name, func(t *testing.T) {
			var results chan error
			options := client.JoinOptions{ValueLen: 8, KeepValues: true, OnResult: func(_ *client.Lock, err error) { results <- err }}
			withPair(t, oneServer, options, func(t *testing.T, p pair) {
				results = make(chan error, 8)
				test(t, p, results, func(f func()) {
					if resumes {
						p.loseReplies(f)
						p.c.Net.HealAll()
						p.c.Net.SetDelay("n1", p.c.Master(), 20*time.Millisecond, 0) // the repeated events come first
					} else {
						f()
					}
					wait(t, 3*time.Second)
				})
			})
		})
	}
}

func (p pair) write(value string, flags client.Flag) {
	p.t.Helper()
	l := p.lock(p.other, client.PW)
	l.SetValue([]byte(value))
	p.must(l.UnlockWait(p.t.Context(), flags))
}

// A cache is validated by comparing the value before and after a conversion from NL.
func TestResume_KeepsWrittenValue(t *testing.T) {
	withAndWithoutResume(t, func(t *testing.T, p pair, results <-chan error, during func(func())) {
		l := p.lock(p.own, client.EX, client.Value)
		l.SetValue([]byte("version1"))
		during(func() {
			p.must(l.StartConvert(t.Context(), client.NL, client.Value))
			p.write("version2", client.Value)
		})
		p.must(receive(t, results))
		wantValue(t, l, "version1")
		p.must(l.Convert(t.Context(), client.PR, client.Value))
		wantValue(t, l, "version2")
	})
}

func TestResume_KeepsValueAndStatusOfIdleLock(t *testing.T) {
	withAndWithoutResume(t, func(t *testing.T, p pair, _ <-chan error, during func(func())) {
		p.write("one", client.Value)
		l := p.lock(p.own, client.CR, client.Value)
		p.write("two", client.Value)
		p.write("", client.SpoilValue)
		during(func() {
			_, err := p.other.TryLock(t.Context(), "r", client.EX, client.NotifyHolders)
			wantIs(t, err, client.ErrTryFailed)
		})
		wantValue(t, l, "one")
		if wanted := receive(t, l.Blocking()); wanted != client.EX || l.Status() != 0 {
			t.Errorf("wanted in %v, status %v", wanted, l.Status())
		}
	})
}

// From PR to CW is the only conversion that can wait and does not read the block.
func TestResume_ReadsValueOnlyIfTheGrantDid(t *testing.T) {
	for mode, length := range map[client.Mode]int{client.CW: 0, client.EX: 8} {
		withAndWithoutResume(t, func(t *testing.T, p pair, results <-chan error, during func(func())) {
			l, rival := p.lock(p.own, client.PR), p.lock(p.other, client.PR)
			p.must(l.StartConvert(t.Context(), mode, client.Value))
			wait(t, time.Second)
			during(func() { p.must(rival.Unlock()) })
			p.must(receive(t, results))
			if len(l.Value()) != length {
				t.Errorf("value in %v is %q", mode, l.Value())
			}
		})
	}
}

func TestResume_KeepsTheError(t *testing.T) {
	withAndWithoutResume(t, func(t *testing.T, p pair, _ <-chan error, during func(func())) {
		l, rival := p.lock(p.own, client.PR), p.lock(p.other, client.PR)
		wantIs(t, l.Convert(t.Context(), client.EX, client.WithTimeout(time.Millisecond)), client.ErrTimedOut)
		tried := make(chan error, 1)
		during(func() {
			wantIs(t, rival.TryConvert(t.Context(), client.EX, client.NotifyHolders), client.ErrTryFailed)
			go func() { tried <- l.TryConvert(t.Context(), client.EX) }()
		})
		wantIs(t, receive(t, tried), client.ErrTryFailed)
	})
}
