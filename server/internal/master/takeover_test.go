package master

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestAwaitTakeover: a stream that comes while this server is elected or takes over need not come again.
func TestAwaitTakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(Config{})
		elected := make(chan struct{})
		close(elected)
		leads := false
		m.leads = func() bool { return leads }
		m.awaitElected = func(ctx context.Context, _ time.Time) {
			select {
			case <-elected:
			case <-ctx.Done():
			}
		}
		waits := func(why string, want time.Duration) {
			t.Helper()
			began := time.Now()
			m.AwaitTakeover(t.Context(), time.Time{})
			if took := time.Since(began); took != want {
				t.Errorf("%s: the stream waited for %v, want %v", why, took, want)
			}
		}
		begin := func() *term {
			x := &term{taken: make(chan struct{}), done: make(chan struct{}), replaced: make(chan struct{})}
			close(m.newest.Swap(x).replaced)
			return x
		}
		waits("a standby", 0)

		elected = make(chan struct{})
		time.AfterFunc(30*time.Millisecond, func() { close(elected) })
		waits("another server elected after 30ms", 30*time.Millisecond)

		elected = make(chan struct{})
		var first *term
		time.AfterFunc(30*time.Millisecond, func() {
			leads = true
			close(elected)
			time.AfterFunc(10*time.Millisecond, func() {
				first = begin()
				close(first.taken)
			})
		})
		waits("elected after 30ms, a takeover of 10ms", 40*time.Millisecond)
		waits("the master", 0)

		second := begin()
		waits("a takeover without an end", takeoverWait)
		close(second.done)
		waits("a term that has not begun", takeoverWait)
		elected = make(chan struct{})
		waits("an election without an end", takeoverWait)
		close(elected)
		leads = false
		waits("a term that has ended", 0)
	})
}
