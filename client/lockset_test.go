package client

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/core"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// setOf makes a set of resources in one mode.
func setOf(mode Mode, names ...string) (entries []SetEntry) {
	for _, name := range names {
		entries = append(entries, SetEntry{Name: name, Mode: mode})
	}
	return entries
}

// setResult is what LockSet returns.
type setResult struct {
	locks []*Lock
	err   error
}

// setLater asks for a set in the background.
func setLater(ctx context.Context, ls *Lockspace, entries []SetEntry, options ...Option) <-chan setResult {
	done := make(chan setResult, 1)
	go func() {
		locks, err := ls.LockSet(ctx, entries, options...)
		done <- setResult{locks, err}
	}()
	synctest.Wait()
	return done
}

// wantSet checks that the locks come in the order of the entries, and unlocks them.
func wantSet(t *testing.T, got setResult, entries []SetEntry) {
	t.Helper()
	if got.err != nil {
		t.Fatal(got.err)
	}
	if len(got.locks) != len(entries) {
		t.Fatalf("%d locks, want %d", len(got.locks), len(entries))
	}
	for i, l := range got.locks {
		if l.Name() != entries[i].Name || l.Mode() != entries[i].Mode || l.Valid() != nil || l.Token() == 0 {
			t.Fatalf("lock %d is %q in %v (token %d), valid: %v", i, l.Name(), l.Mode(), l.Token(), l.Valid())
		}
		if err := l.Unlock(); err != nil {
			t.Fatal(err)
		}
	}
}

// wantNothing checks that the node has no locks left in the lockspace, and that the servers
// have as many as others hold.
func wantNothing(t *testing.T, c *fakeCluster, ls *Lockspace, others int) {
	t.Helper()
	if err := ls.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	if got := c.left(); got != others || c.ended() != 0 {
		t.Fatalf("servers have %d locks, want %d; %d denials are not acknowledged", got, others, c.ended())
	}
	ls.node.core.Mu.Lock()
	defer ls.node.core.Mu.Unlock()
	if abandoned := *field[int](ls.locks, "abandoned"); ls.locks.Count() != 0 || abandoned != 0 {
		t.Fatalf("library counts %d locks and %d withdrawn ones", ls.locks.Count(), abandoned)
	}
}

// lockNames records the names of the LOCK requests that the servers get.
func lockNames(c *fakeCluster) func() string {
	var names []string
	c.with(func(f *faults) {
		f.cutAfter = func(req *gulmv1.Request) bool {
			if req.GetOp() == gulmv1.Op_OP_LOCK {
				names = append(names, string(req.GetName()))
			}
			return false
		}
	})
	return func() string {
		synctest.Wait()
		c.mu.Lock()
		defer c.mu.Unlock()
		return strings.Join(names, " ")
	}
}

func TestLockSet_AsksInOrderOfNames(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		first, second := joinSpace(t, dialNode(t, c, "n1")), joinSpace(t, dialNode(t, c, "n2"))
		held := mustLock(t, first, "b", EX)
		asked := lockNames(c)
		entries := []SetEntry{{Name: "c", Mode: EX}, {Name: "a", Mode: PR, Flags: NoBlocking}, {Name: "b", Mode: CW}}
		done := setLater(t.Context(), second, entries, Value, WithOwner(7), NoVictim)
		pending(t, done)
		if got := asked(); got != "a b" {
			t.Fatalf("asked for %s while b is not free", got)
		}
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		wantSet(t, <-done, entries)
		if got := asked(); got != "a b c" {
			t.Fatalf("asked for %s", got)
		}
		if req := lastRequest(c, gulmv1.Op_OP_LOCK); req.GetOwner() != 7 || req.GetFlags() != uint32(NoVictim|Value) {
			t.Errorf("the last request is %v", req)
		}
		wantNothing(t, c, second, 0)
	})
}

func TestTryLockSet_NamesTheRefusedLock(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		first, second := joinSpace(t, dialNode(t, c, "n1")), joinSpace(t, dialNode(t, c, "n2"))
		held := mustLock(t, first, "b", EX)
		entries := setOf(EX, "c", "b", "a")
		_, err := second.TryLockSet(t.Context(), entries)
		wantErr(t, err, ErrTryFailed)
		if want := `lock set of 3: lock "b" in lockspace "gfs01": `; !strings.HasPrefix(err.Error(), want) {
			t.Errorf("error is %v, want %s...", err, want)
		}
		if err := held.UnlockWait(t.Context()); err != nil {
			t.Fatal(err)
		}
		locks, err := second.TryLockSet(t.Context(), entries)
		wantSet(t, setResult{locks, err}, entries)
		wantNothing(t, c, second, 0)
	})
}

// TestLockSet_KeepsBlockingCallbacks until the set is complete, since OnBlocking may unlock.
func TestLockSet_KeepsBlockingCallbacks(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		first := joinSpace(t, dialNode(t, c, "n1"))
		held := mustLock(t, first, "b", EX)
		blocked := make(chan string, 10)
		second, err := dialNode(t, c, "n2").Join(t.Context(), "gfs01", JoinOptions{OnBlocking: func(l *Lock, wanted Mode) {
			blocked <- l.Name() + " " + wanted.String()
		}})
		if err != nil {
			t.Fatal(err)
		}
		done := setLater(t.Context(), second, setOf(EX, "a", "b"))
		other := lockLater(t, first, "a", PR)
		pending(t, blocked)
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		set := <-done
		if got := <-blocked; got != "a PR" {
			t.Fatalf("blocking callback for %s", got)
		}
		if err := set.locks[0].Convert(t.Context(), PR); err != nil { // an ordinary lock
			t.Fatal(err)
		}
		_ = (<-other).Unlock()
	})
}

func TestLockSet_RefusesBadArguments(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ls := joinSpace(t, dialNode(t, c, "n1"))
		for what, entries := range map[string][]SetEntry{
			"twice":     setOf(EX, "a", "b", "a"),
			"no name":   setOf(EX, "a", ""),
			"long name": setOf(EX, "a", strings.Repeat("x", core.MaxName+1)),
			"mode":      setOf(EX+1, "a"),
		} {
			if _, err := ls.LockSet(t.Context(), entries); err == nil {
				t.Errorf("%s: accepted", what)
			} else {
				wantErr(t, err, ErrInvalid)
			}
		}
		_, err := ls.LockSet(t.Context(), setOf(EX, "a"), WithTimeout(0))
		wantErr(t, err, ErrInvalid)
		wantNothing(t, c, ls, 0)
		_, err = ls.LockSet(t.Context(), setOf(EX, "a"))
		wantErr(t, err, ErrNoLockspace)
	})
}

// TestLockSet_FailsWithoutALock ends a set in every way while its second lock waits: the first
// one is unlocked.
func TestLockSet_FailsWithoutALock(t *testing.T) {
	for name, test := range map[string]struct {
		end     func(c *fakeCluster, ls *Lockspace, cancel context.CancelFunc)
		options []Option
		want    error
	}{
		"deadlock":   {end: func(c *fakeCluster, _ *Lockspace, _ context.CancelFunc) { c.deny("b", ErrDeadlock) }, want: ErrDeadlock},
		"cancel":     {end: func(_ *fakeCluster, _ *Lockspace, cancel context.CancelFunc) { cancel() }, want: context.Canceled},
		"timeout":    {options: []Option{WithTimeout(3 * time.Second)}, want: ErrTimedOut},
		"leave":      {end: func(_ *fakeCluster, ls *Lockspace, _ context.CancelFunc) { _ = ls.LeaveForce(context.Background()) }, want: ErrNoLockspace},
		"disconnect": {end: func(c *fakeCluster, _ *Lockspace, cancel context.CancelFunc) { c.cut(gulmerr.ErrUnavailable); cancel() }, want: context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				holder := mustLock(t, joinSpace(t, dialNode(t, c, "n1")), "b", EX)
				ls := joinSpace(t, dialNode(t, c, "n2"))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				start := time.Now()
				done := setLater(ctx, ls, setOf(EX, "c", "b", "a"), test.options...)
				pending(t, done)
				if test.end != nil {
					test.end(c, ls, cancel)
				}
				wantErr(t, (<-done).err, test.want)
				if took := time.Since(start); took > 3*time.Second {
					t.Errorf("took %v", took)
				}
				if name != "leave" {
					wantNothing(t, c, ls, 1)
				}
				if err := holder.Valid(); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}

// TestLockSet_TimeoutBoundsTheWhole: each lock is granted in time, but not all of them.
func TestLockSet_TimeoutBoundsTheWhole(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		first, ls := joinSpace(t, dialNode(t, c, "n1")), joinSpace(t, dialNode(t, c, "n2"))
		names := []string{"a", "b", "c"}
		for i, name := range names {
			l := mustLock(t, first, name, EX)
			time.AfterFunc(time.Duration(i+1)*2*time.Second, func() { _ = l.Unlock() })
		}
		_, err := ls.LockSet(t.Context(), setOf(EX, slices.Clone(names)...), WithTimeout(5*time.Second))
		wantErr(t, err, ErrTimedOut)
		wantNothing(t, c, ls, 1)
	})
}

// TestLockSet_LosesALockMeanwhile: the set waits for its second lock when the first one is
// withdrawn, so it cannot be complete.
func TestLockSet_LosesALockMeanwhile(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		held := mustLock(t, joinSpace(t, dialNode(t, c, "n1")), "b", EX)
		ls := joinSpace(t, dialNode(t, c, "n2"))
		done := setLater(t.Context(), ls, setOf(EX, "a", "b"))
		_, _ = ls.Gulm().Withdraw(t.Context(), []byte("a"))
		pending(t, done)
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		got := <-done
		wantErr(t, got.err, ErrUnlocked)
		mustLock(t, ls, "b", EX)
	})
}
