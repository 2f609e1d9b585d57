//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
)

// cached joins a lockspace that keeps locks.
func (u *user) cached(options client.Cache) *client.Lockspace {
	u.t.Helper()
	ls, err := u.node.Join(u.t.Context(), "cached", client.JoinOptions{Cache: &options})
	u.must(err)
	return ls
}

func lockIn(t *testing.T, ls *client.Lockspace, mode client.Mode) *client.Lock {
	t.Helper()
	l, err := ls.Lock(t.Context(), "r", mode)
	if err != nil {
		t.Fatal(err)
	}
	if l.Mode() != mode || l.Valid() != nil {
		t.Fatalf("lock is in %v, want %v; %v", l.Mode(), mode, l.Valid())
	}
	return l
}

// TestCache_TakenAgain: an unused lock is taken again, also in a weaker mode, with the token of the grant. Readers
// of other nodes leave it to readers, a writer gets it.
func TestCache_TakenAgain(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		own, other := n1.cached(client.Cache{}), n2.cached(client.Cache{})
		first := lockIn(t, own, client.EX)
		n1.must(first.UnlockWait(t.Context()))
		if first.Mode() != client.NL || !errors.Is(first.Valid(), client.ErrNotHeld) || first.Context().Err() == nil {
			t.Errorf("after Unlock: %v, %v", first.Mode(), first.Valid())
		}
		reader := lockIn(t, own, client.PR)
		if !reader.Reused() || reader.Token() != first.Token() {
			t.Errorf("taken again with token %d after %d", reader.Token(), first.Token())
		}

		theirs := lockIn(t, other, client.PR) // beside ours
		n2.must(theirs.Unlock())
		n1.must(reader.Unlock())
		if again := lockIn(t, own, client.PR); !again.Reused() {
			t.Error("a reader has cost the other one its lock")
		} else {
			n1.must(again.Unlock())
		}

		writer := lockIn(t, other, client.EX)
		if _, err := own.TryLock(t.Context(), "r", client.PR); !errors.Is(err, client.ErrTryFailed) {
			t.Errorf("beside a writer: %v", err)
		}
		n2.must(writer.Unlock())
		if l := lockIn(t, own, client.EX); l.Reused() || l.Token() <= writer.Token() {
			t.Errorf("token %d after %d", l.Token(), writer.Token())
		}
	})
}

// TestCache_UnlockedStaysUnlocked: what the next caller does with a lock that the node has kept changes nothing for the one
// that has unlocked it, and the other way round.
func TestCache_UnlockedStaysUnlocked(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		own, other := n1.cached(client.Cache{}), n2.cached(client.Cache{})
		for range 3 { // the first Lock, and two later ones
			first := lockIn(t, own, client.EX)
			token, blocking, inUse := first.Token(), first.Blocking(), first.Context()
			n1.must(first.Unlock())
			second := lockIn(t, own, client.EX)
			if !second.Reused() || second.Context().Err() != nil {
				t.Fatalf("taken again: reused %v, context %v", second.Reused(), second.Context().Err())
			}
			n1.must(second.Convert(t.Context(), client.PR))
			n1.must(second.Convert(t.Context(), client.EX)) // with a new token

			first.SetValue([]byte("too late"))
			for what, err := range map[string]error{
				"Unlock": first.Unlock(), "Convert": first.Convert(t.Context(), client.PR), "Valid": first.Valid(),
			} {
				if !errors.Is(err, client.ErrNotHeld) {
					t.Errorf("%s after Unlock: %v", what, err)
				}
			}
			if first.Mode() != client.NL || first.Token() != token || second.Token() <= token {
				t.Errorf("after Unlock: %v with token %d, had %d; the next caller has %d", first.Mode(), first.Token(), token, second.Token())
			}
			if context.Cause(inUse) != client.ErrUnlocked || context.Cause(first.Context()) != client.ErrUnlocked {
				t.Errorf("contexts after Unlock: %v, %v", context.Cause(inUse), context.Cause(first.Context()))
			}

			later := first.Blocking()
			wanted := make(chan *client.Lock, 1)
			go func() { wanted <- lockIn(t, other, client.EX) }()
			if mode := <-second.Blocking(); mode != client.EX {
				t.Errorf("blocking callback for %v", mode)
			}
			if len(blocking)+len(later) > 0 || second.Valid() != nil || second.Mode() != client.EX {
				t.Errorf("callbacks for an unlocked lock: %d, %d; that of the next caller is in %v, %v",
					len(blocking), len(later), second.Mode(), second.Valid())
			}
			n1.must(second.Unlock())
			n2.must((<-wanted).Unlock())
		}
	})
}

// TestCache_ValueAfterUnlock: a lock that has read the value block still returns it when the next caller has taken the lock.
func TestCache_ValueAfterUnlock(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n := boot(t, c, "n1")
		ls := n.cached(client.Cache{})
		l := lockIn(t, ls, client.EX)
		l.SetValue([]byte("seen"))
		n.must(l.Convert(t.Context(), client.PR, client.Value))
		n.must(l.Unlock())
		next := lockIn(t, ls, client.EX)
		if string(l.Value()[:4]) != "seen" || next.Value() != nil {
			t.Errorf("values are %q and %q", l.Value(), next.Value())
		}
		n.must(next.Unlock())
	})
}

// TestCache_Size: if there are too many unused locks, the one that was unlocked first is given back, not one that was
// taken again since.
func TestCache_Size(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n := boot(t, c, "n1")
		var given []string
		ls := n.cached(client.Cache{Size: 3, OnGiveBack: func(name string, _, _ client.Mode) { given = append(given, name) }})
		lock := func(name string) *client.Lock {
			l, err := ls.Lock(t.Context(), name, client.EX)
			n.must(err)
			return l
		}
		for _, name := range []string{"a", "b", "c", "a", "c", "c"} {
			n.must(lock(name).Unlock())
		}
		used := lock("a") // that leaves b, c
		for _, name := range []string{"d", "e", "c", "f"} {
			n.must(lock(name).Unlock())
		}
		n.must(used.Unlock())
		synctest.Wait()
		if want := []string{"b", "d", "e"}; !slices.Equal(given, want) {
			t.Errorf("given back: %v, want %v", given, want)
		}
	})
}

// TestCache_Status: the servers know how many locks the nodes only keep.
func TestCache_Status(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n := boot(t, c, "n1")
		ls := n.cached(client.Cache{})
		used := lockIn(t, ls, client.EX)
		for i := range 3 {
			l, err := ls.Lock(t.Context(), fmt.Sprint(i), client.EX)
			n.must(err)
			n.must(l.Unlock())
		}
		time.Sleep(2 * time.Second)
		if s, err := c.Status(c.Master()); err != nil || s.GetLocks() != 4 || s.GetUnusedLocks() != 3 {
			t.Errorf("status counts %d locks, %d unused, %v; want 4 and 3", s.GetLocks(), s.GetUnusedLocks(), err)
		}
		n.must(used.Unlock())
	})
}

// TestCache_Try: a try gets a lock that is not used, and is refused soon if it is; a program that does not
// answer counts as one that uses its lock.
func TestCache_Try(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		slow := client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { time.Sleep(3 * time.Second) }}
		own, other := n1.cached(client.Cache{}), n2.cached(slow)
		l := lockIn(t, own, client.EX)
		began := time.Now()
		if _, err := other.TryLock(t.Context(), "r", client.EX); !errors.Is(err, client.ErrTryFailed) || time.Since(began) > 100*time.Millisecond {
			t.Errorf("try of a lock in use: %v after %v", err, time.Since(began))
		}
		n1.must(l.Unlock())
		synctest.Wait()
		l = lockIn(t, own, client.EX)
		n1.must(l.Unlock())
		got, err := other.TryLock(t.Context(), "r", client.EX)
		n2.must(err)
		n2.must(got.Unlock())

		began = time.Now()
		if _, err := own.TryLock(t.Context(), "r", client.EX); !errors.Is(err, client.ErrTryFailed) || time.Since(began) < time.Second || time.Since(began) > 2*time.Second {
			t.Errorf("try of a lock of a program that does not answer: %v after %v", err, time.Since(began))
		}
		time.Sleep(3 * time.Second)
		_, err = own.TryLock(t.Context(), "r", client.EX)
		n1.must(err)
	})
}

// TestCache_GiveBack: OnGiveBack is called before others get the lock, before Leave and Logout, and when a lock was not
// used for long.
func TestCache_GiveBack(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		var mu sync.Mutex
		var calls []string
		dirty := false
		own := n1.cached(client.Cache{Idle: 4 * time.Second, OnGiveBack: func(name string, held, left client.Mode) {
			time.Sleep(50 * time.Millisecond) // writes what was kept
			mu.Lock()
			defer mu.Unlock()
			calls, dirty = append(calls, fmt.Sprint(name, " ", held, " ", left)), false
		}})
		write := func() {
			l := lockIn(t, own, client.EX)
			mu.Lock()
			dirty = true
			mu.Unlock()
			n1.must(l.Unlock())
		}
		expect := func(what, want string) {
			t.Helper()
			mu.Lock()
			defer mu.Unlock()
			if fmt.Sprint(calls) != want || dirty {
				t.Errorf("%s: calls %v, want %s; dirty: %v", what, calls, want, dirty)
			}
			calls = nil
		}

		write()
		reader := lockIn(t, n2.cached(client.Cache{}), client.PR)
		expect("for a reader", "[r EX PR]")
		n2.must(reader.Unlock())
		write()
		time.Sleep(9 * time.Second)
		expect("after some time", "[r PR NL r EX NL]")
		write()
		n1.must(own.Leave(t.Context()))
		expect("before Leave", "[r EX NL]")
		own = n1.cached(client.Cache{OnGiveBack: func(string, client.Mode, client.Mode) { dirty = false }})
		write()
		n1.must(n1.node.Logout(t.Context()))
		expect("before Logout", "[]")
	})
}

// TestCache_Counter: callers of two nodes count under one lock. Each count is exact, and most steps need no server.
func TestCache_Counter(t *testing.T) {
	for _, hold := range []time.Duration{0, 20 * time.Millisecond} {
		t.Run(fmt.Sprint("hold=", hold), func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
				const callers, steps = 8, 50
				count, reused := 0, 0 // the lock protects them
				var all sync.WaitGroup
				for _, name := range []string{"n1", "n2"} {
					u := boot(t, c, name)
					ls := u.cached(client.Cache{Hold: hold})
					for range callers {
						all.Go(func() {
							for range steps {
								l, err := ls.Lock(t.Context(), "r", client.EX)
								if err != nil {
									t.Error(err)
									return
								}
								before := count
								time.Sleep(100 * time.Microsecond)
								count = before + 1
								if l.Reused() {
									reused++
								}
								if err := l.Unlock(); err != nil {
									t.Error(err)
								}
							}
						})
					}
				}
				all.Wait()
				if count != 2*callers*steps {
					t.Errorf("counted %d, want %d", count, 2*callers*steps)
				}
				if reused < count/2 {
					t.Errorf("only %d of %d steps needed no server", reused, count)
				}
			})
		})
	}
}

// TestCache_NodeFails: a lock that its node only kept is fenced like any other.
func TestCache_NodeFails(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		n1.must(lockIn(t, n1.cached(client.Cache{}), client.EX).Unlock())
		other := n2.cached(client.Cache{})
		c.Node("n1").Kill()
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := other.Lock(ctx, "r", client.EX); err != nil || time.Since(began) < n1.node.Expiry()/2 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// TestCache_ConversionGivenUp: a lock whose conversion was given up is not kept, since its mode is not known.
func TestCache_ConversionGivenUp(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		n1, n2 := boot(t, c, "n1"), boot(t, c, "n2")
		own, other := n1.cached(client.Cache{}), n2.cached(client.Cache{})
		l := lockIn(t, own, client.PR)
		c.Net.CutOneWay(c.Master(), "n1") // the answer gets lost
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := l.Convert(ctx, client.CR); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("convert: %v", err)
		}
		n1.must(l.Unlock())
		c.Net.HealAll()
		time.Sleep(time.Second)
		writer := lockIn(t, other, client.PW)
		if l, err := own.TryLock(t.Context(), "r", client.PR); !errors.Is(err, client.ErrTryFailed) {
			t.Errorf("reader beside writer: %v, %v", l, err)
		}
		n2.must(writer.Unlock())
	})
}
