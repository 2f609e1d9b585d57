package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/live"
)

// bubble runs a test with fake time and the given number of servers.
func bubble(t *testing.T, servers int, test func(t *testing.T, c *fakeCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newFake(t, servers)) })
}

// dialNode logs a node in and closes it when the test ends.
func dialNode(tb testing.TB, c *fakeCluster, name string) *Node {
	tb.Helper()
	n, err := Dial(tb.Context(), c.config(name))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = n.Close() })
	return n
}

func joinSpace(tb testing.TB, n *Node) *Lockspace {
	tb.Helper()
	ls, err := n.Join(tb.Context(), "gfs01", JoinOptions{})
	if err != nil {
		tb.Fatal(err)
	}
	return ls
}

func mustLock(tb testing.TB, ls *Lockspace, name string, mode Mode) *Lock {
	tb.Helper()
	l, err := ls.Lock(tb.Context(), name, mode)
	if err != nil {
		tb.Fatal(err)
	}
	if err := l.Valid(); err != nil || l.Mode() != mode {
		tb.Fatalf("lock %s is in %v, valid: %v", name, l.Mode(), err)
	}
	return l
}

// lockLater requests a lock in the background, and sends it when it is granted.
func lockLater(t *testing.T, ls *Lockspace, name string, mode Mode) <-chan *Lock {
	t.Helper()
	got := make(chan *Lock, 1)
	go func() {
		l, err := ls.Lock(t.Context(), name, mode)
		if err != nil && t.Context().Err() == nil && !errors.Is(err, ErrClosed) { // else the test is over
			t.Errorf("lock %s: %v", name, err)
		}
		got <- l
	}()
	synctest.Wait()
	return got
}

func wantErr(tb testing.TB, err, want error) {
	tb.Helper()
	if !errors.Is(err, want) {
		tb.Fatalf("error is %v, want %v", err, want)
	}
}

// pending fails the test if the channel has a value.
func pending[T any](t *testing.T, ch <-chan T) {
	t.Helper()
	synctest.Wait()
	select {
	case v := <-ch:
		t.Fatalf("has %v already", v)
	default:
	}
}

// stamp is an event with the time since a start.
type stamp struct {
	kind EventKind
	at   time.Duration
}

// lifeEvents reads the events in the channel, without those about connections.
func lifeEvents(n *Node, start time.Time) []stamp {
	synctest.Wait()
	var all []stamp
	for {
		select {
		case e, ok := <-n.Events():
			if !ok {
				return all
			}
			if e.Kind != EventConnected && e.Kind != EventDisconnected {
				all = append(all, stamp{e.Kind, e.At.Sub(start)})
			}
		default:
			return all
		}
	}
}

func shortly(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

// proveLife writes the proof of a node daemon with session 1, a minute after the boot.
func proveLife(t *testing.T, dir string) {
	t.Helper()
	proof, err := live.NewProofWriter(dir, 1, func() time.Duration { return time.Minute })
	wantErr(t, err, nil)
	wantErr(t, errors.Join(proof.Write(0, 5*time.Second), proof.Close()), nil)
}

// compatible says which modes can be held together.
var compatible = [6][6]bool{
	NL: {true, true, true, true, true, true},
	CR: {true, true, true, true, true, false},
	CW: {true, true, true, false, false, false},
	PR: {true, true, false, true, false, false},
	PW: {true, true, false, false, false, false},
	EX: {true, false, false, false, false, false},
}
