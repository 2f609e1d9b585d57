package client

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
)

// TestStart_OneOrder: requests reach the servers in the order in which they are started, and results and
// blocking callbacks come one after the other.
func TestStart_OneOrder(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		var seen []string
		n := dialNode(t, c, "n1")
		ls, err := n.Join(t.Context(), "gfs01", JoinOptions{
			OnResult:   func(l *Lock, err error) { seen = append(seen, fmt.Sprintf("%s %v %v", l.Name(), l.Mode(), err)) },
			OnBlocking: func(l *Lock, wanted Mode) { seen = append(seen, fmt.Sprintf("%s wanted in %v", l.Name(), wanted)) },
		})
		if err != nil {
			t.Fatal(err)
		}
		first, err := ls.StartLock(t.Context(), "r", EX)
		if err != nil {
			t.Fatal(err)
		}
		second, err := ls.StartLock(t.Context(), "r", PR)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for _, err := range []error{
			first.StartConvert(t.Context(), CR), second.Cancel(), // granted or not: both are results
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if err := first.StartUnlock(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		want := []string{"r EX <nil>", "r wanted in PR", "r CR <nil>", "r PR <nil>", "r NL <nil>"}
		if !slices.Equal(seen, want) {
			t.Errorf("seen %q, want %q", seen, want)
		}
		wantErr(t, second.Cancel(), ErrNotHeld)
	})
}

// TestStart_WantedAfterGrant: what others want of a new grant is told after it, also if the caller has not been told yet what they wanted of
// the one before.
func TestStart_WantedAfterGrant(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		var seen []string
		busy := make(chan struct{})
		ls, err := dialNode(t, c, "n1").Join(t.Context(), "gfs01", JoinOptions{
			OnResult: func(l *Lock, err error) {
				if seen = append(seen, fmt.Sprintf("%s %v %v", l.Name(), l.Mode(), err)); l.Name() == "slow" {
					<-busy
				}
			},
			OnBlocking: func(l *Lock, wanted Mode) { seen = append(seen, fmt.Sprintf("%s wanted in %v", l.Name(), wanted)) },
		})
		if err != nil {
			t.Fatal(err)
		}
		l, err := ls.StartLock(t.Context(), "r", PR)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := ls.StartLock(t.Context(), "slow", EX); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()

		other := joinSpace(t, dialNode(t, c, "n2"))
		wants := func() (cancel func()) {
			ctx, cancel := context.WithCancel(t.Context())
			go func() { _, _ = other.Lock(ctx, "r", EX) }()
			synctest.Wait()
			return cancel
		}
		wants()()
		synctest.Wait()
		if err := l.StartConvert(t.Context(), EX); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		defer wants()()
		close(busy)
		synctest.Wait()
		want := []string{"r PR <nil>", "slow EX <nil>", "r EX <nil>", "r wanted in EX"}
		if !slices.Equal(seen, want) {
			t.Errorf("seen %q, want %q", seen, want)
		}
	})
}

// TestStart_Weaken: a weaker mode counts at once, and other requests need not wait until the servers have it. The number of an
// unlocked lock is free.
func TestStart_Weaken(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		var seen []string
		n := dialNode(t, c, "n1")
		ls, err := n.Join(t.Context(), "gfs01", JoinOptions{
			OnResult: func(l *Lock, err error) { seen = append(seen, fmt.Sprintf("%v %v", l.Mode(), err)) },
		})
		if err != nil {
			t.Fatal(err)
		}
		l, err := ls.StartLock(t.Context(), "r", EX, Internal().Number(machine.FirstOwnNumber))
		if err != nil {
			t.Fatal(err)
		}
		wantErr(t, l.Weaken(NL, nil), ErrNotHeld)
		synctest.Wait()
		wantErr(t, l.Weaken(CW, nil, AtHead), ErrInvalid)
		weakened := func() { seen = append(seen, "weakened") }
		for _, err := range []error{l.Weaken(PR, weakened), l.Weaken(CR, weakened)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if l.Mode() != CR {
			t.Errorf("%v after Weaken", l.Mode())
		}
		wantErr(t, l.Weaken(EX, nil), ErrInvalid)
		if err := l.StartConvert(t.Context(), PW); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if err := l.Weaken(NL, weakened); err != nil {
			t.Fatal(err)
		}
		if err := l.StartUnlock(); err != nil {
			t.Fatal(err)
		}
		if _, err := ls.StartLock(t.Context(), "r", EX, Internal().Number(machine.FirstOwnNumber)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		want := []string{"EX <nil>", "weakened", "weakened", "PW <nil>", "weakened", "NL <nil>", "EX <nil>"}
		if !slices.Equal(seen, want) || c.left() != 1 {
			t.Errorf("seen %q, want %q; %d locks", seen, want, c.left())
		}
	})
}

// TestStart_Canceled: the result of a withdrawn request says so, and nothing is left.
func TestStart_Canceled(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		results := make(chan error, 1)
		mustLock(t, joinSpace(t, dialNode(t, c, "n1")), "r", EX)
		ls, err := dialNode(t, c, "n2").Join(t.Context(), "gfs01", JoinOptions{OnResult: func(_ *Lock, err error) { results <- err }})
		if err != nil {
			t.Fatal(err)
		}
		l, err := ls.StartLock(t.Context(), "r", EX)
		if err != nil {
			t.Fatal(err)
		}
		pending(t, results)
		ctx := l.Context()
		wantErr(t, ctx.Err(), nil)
		if err := l.Cancel(); err != nil {
			t.Fatal(err)
		}
		wantErr(t, <-results, gulmerr.ErrCanceled)
		synctest.Wait()
		wantErr(t, context.Cause(ctx), ErrUnlocked)
		if err := ls.Leave(t.Context()); err != nil || c.left() != 1 {
			t.Errorf("%v, %d locks", err, c.left())
		}
		_, err = joinSpace(t, dialNode(t, c, "n3")).StartLock(t.Context(), "r", EX)
		wantErr(t, err, ErrInvalid)
	})
}
