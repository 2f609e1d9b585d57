package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
)

// The stream does not work, and the logout does.
func TestLogout_WaitNeverCostsTheLogout(t *testing.T) {
	for name, test := range map[string]struct {
		// silent: heartbeats are lost too.
		silent        bool
		cache         *Cache
		timeout, want time.Duration
	}{
		"patient caller":  {timeout: time.Hour, want: drainLimit},
		"cache":           {timeout: time.Hour, want: drainLimit, cache: &Cache{OnGiveBack: func(string, Mode, Mode) {}}},
		"deadline":        {timeout: 8 * time.Second, want: 4 * time.Second},
		"ended context":   {want: core.LogoutMinimum},
		"about to expire": {timeout: time.Hour, want: 3 * time.Second, silent: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				n := dialNode(t, c, "n1")
				ls, err := n.Join(t.Context(), "gfs01", JoinOptions{Cache: test.cache})
				wantErr(t, err, nil)
				l := mustLock(t, ls, "r", EX)
				c.with(func(f *faults) { f.deaf, f.mute = true, test.silent })
				wantErr(t, l.Unlock(), nil)

				began := time.Now()
				err = n.Logout(shortly(t, test.timeout))
				wantErr(t, err, ErrNotConfirmed)
				if took := time.Since(began); took != test.want || c.left() != 0 || !strings.HasSuffix(err.Error(), `: unlock "r" in lockspace "gfs01"`) {
					t.Errorf("after %v, want %v; %d locks are left: %v", took, test.want, c.left(), err)
				}
			})
		})
	}
}

// Only a logout that cannot continue in the background gets more time for slow lock servers.
func TestLogout_AfterSlowAnswers(t *testing.T) {
	const latency = time.Second
	for local, want := range map[bool]time.Duration{true: core.LogoutMinimum, false: 4 * latency} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			n := dialNode(t, c, "n1")
			c.stop(c.addr(0))
			synctest.Wait()
			if local {
				n.core.Config().Socket = filepath.Join(t.TempDir(), "gone", "node.sock")
				n.login = job.NewLogin(n.core, n.cfg.application())
			}
			for range 3 {
				n.core.Servers.NoteLatency(latency)
			}
			began := time.Now()
			wantErr(t, n.Logout(shortly(t, 0)), context.DeadlineExceeded)
			wantEqual(t, fmt.Sprint("time with a node daemon: ", local), time.Since(began), want)
			time.Sleep(time.Minute) // for the logout in the background
		})
	}
}

// A caller that still waits gets its own error.
func TestLogout_DoesNotWaitForBlockedCalls(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		ls := joinSpace(t, n)
		c.with(func(f *faults) { f.deaf = true })
		n.core.StartRoundTrip()
		locked := later(func() error { _, err := ls.Lock(t.Context(), "r", EX); return err })
		began := time.Now()
		wantErr(t, n.Logout(t.Context()), nil)
		wantErr(t, <-locked, ErrClosed)
		if took := time.Since(began); took != 0 {
			t.Errorf("took %v", took)
		}
	})
}

// ErrNotConfirmed says that the machine will not be fenced, so a failed logout must not match it.
func TestLogout_FailureNamesTheCallsToo(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		ls := joinSpace(t, n)
		var locks []*Lock
		for i := range namedRequests + 2 {
			locks = append(locks, mustLock(t, ls, fmt.Sprint(i), EX))
		}
		c.stop(c.addr(0))
		for _, l := range locks {
			wantErr(t, l.Unlock(), nil)
		}
		err := n.Logout(shortly(t, time.Second))
		wantErr(t, err, context.DeadlineExceeded)
		if errors.Is(err, ErrNotConfirmed) || !strings.HasSuffix(err.Error(), `unlock "4" in lockspace "gfs01", and 2 more`) {
			t.Error(err)
		}
	})
}

// The bound is for the servers. Data that is still being written keeps its lock.
func TestLogout_WaitsForSlowGiveBack(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n, held := dialNode(t, c, "n1"), make(chan int, 1)
		ls, err := n.Join(t.Context(), "gfs01", JoinOptions{Cache: &Cache{OnGiveBack: func(string, Mode, Mode) {
			time.Sleep(2 * drainLimit)
			held <- c.left()
		}}})
		wantErr(t, err, nil)
		wantErr(t, errors.Join(mustLock(t, ls, "r", EX).Unlock(), n.Logout(t.Context())), nil)
		if <-held != 1 {
			t.Error("the lock was released during OnGiveBack")
		}
	})
}

// The command cannot be executed here, so the test sees what the servers have at that moment.
func TestExec_AfterUnlock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "binary")
	wantErr(t, os.WriteFile(path, []byte{0}, 0o700), nil)
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		wantErr(t, runOn(t.Context(), c, "n1", func(ctx context.Context) error {
			cached, err := LockFrom(ctx).Lockspace().node.Join(ctx, "cached", JoinOptions{Cache: &Cache{}})
			wantErr(t, err, nil)
			wantErr(t, mustLock(t, cached, "unused", EX).Unlock(), nil)
			other := mustLock(t, LockFrom(ctx).Lockspace(), "other", EX)
			c.cut(ErrUnavailable)
			wantErr(t, other.Unlock(), nil)
			if err := Exec(ctx, path); err == nil || c.left() != 1 {
				t.Errorf("%d locks at the exec: %v", c.left(), err)
			}
			return nil
		}), nil)
	})
}

// withUnansweredUnlock runs a test on a node with a watchdog, whose servers ignore requests, beside a caller that waits for a lock.
func withUnansweredUnlock(t *testing.T, afterLock func(*Node), prepare func(*fakeCluster, *Lockspace)) {
	t.Helper()
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n, device := dialGuarded(t, c)
		ls := joinSpace(t, n)
		l := mustLock(t, ls, "r", EX)
		c.with(func(f *faults) { f.deaf = true })
		locked := later(func() error {
			defer afterLock(n)
			_, err := ls.Lock(t.Context(), "other", EX)
			return err
		})
		prepare(c, ls)
		wantErr(t, l.Unlock(), nil)
		began := time.Now()
		wantErr(t, n.Logout(shortly(t, time.Minute)), ErrNotConfirmed)
		wantErr(t, <-locked, ErrClosed)
		if took := time.Since(began); took > drainLimit || c.left() != 0 || device.disarmed.IsZero() {
			t.Errorf("after %v: %d locks are left, watchdog disarmed at %v", took, c.left(), device.disarmed)
		}
	})
}

// Logout wakes the callers that wait, and they run their deferred calls.
func TestLogout_SurvivesOtherEnds(t *testing.T) {
	for _, end := range []func(*Node){func(n *Node) { _ = n.Close() }, func(n *Node) { _ = n.Logout(context.Background()) }} {
		withUnansweredUnlock(t, end, func(*fakeCluster, *Lockspace) {})
	}
}

func TestLogout_IsBoundedWithKeepLocks(t *testing.T) {
	withUnansweredUnlock(t, func(*Node) {}, func(_ *fakeCluster, ls *Lockspace) { ls.node.cfg.OnEnd = KeepLocks })
}

// One after the other, the two waits would outlast the locks.
func TestLogout_StopsReplaysWhileItWaits(t *testing.T) {
	withUnansweredUnlock(t, func(*Node) {}, func(c *fakeCluster, ls *Lockspace) {
		c.with(func(f *faults) { f.mute = true })
		m, err := ls.startMount(context.Background(), MountOptions{Journals: 2, OnRecover: func(ctx context.Context, _ Recovery) error {
			<-ctx.Done()
			time.Sleep(2500 * time.Millisecond)
			return ctx.Err()
		}})
		wantErr(c.tb, err, nil)
		ls.node.core.Mu.Lock()
		m.grant(0, false)
		m.startReplay(Recovery{JID: 1})
		ls.node.core.Mu.Unlock()
		synctest.Wait()
	})
}

func TestLogout_GivesBackWhatIsUnlockedMeanwhile(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n, given := dialNode(t, c, "n1"), make(chan string, 3)
		ls, err := n.Join(t.Context(), "gfs01", JoinOptions{Cache: &Cache{OnGiveBack: func(name string, _, _ Mode) { given <- name }}})
		wantErr(t, err, nil)
		first, second := mustLock(t, ls, "a", EX), mustLock(t, ls, "b", EX)
		c.with(func(f *faults) { f.holdReplies = true })
		wantErr(t, first.Unlock(), nil)
		loggedOut := later(func() error { return n.Logout(t.Context()) })
		wantErr(t, second.Unlock(), nil)
		c.with(func(f *faults) { f.holdReplies = false })
		if wantErr(t, <-loggedOut, nil); len(given) != 3 { // for "b" also when Logout begins
			t.Errorf("%d calls of OnGiveBack", len(given))
		}
	})
}

// A caller may repeat a job that has failed, so only a lost write makes it fail.
func TestRunLocked_UnconfirmedUnlock(t *testing.T) {
	for writes, want := range map[bool]error{false: nil, true: ErrNotConfirmed} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			wantErr(t, runOn(t.Context(), c, "n1", func(ctx context.Context) error {
				c.with(func(f *faults) { f.deaf = true })
				if writes {
					LockFrom(ctx).SetValue([]byte("new"))
				}
				return LockFrom(ctx).Unlock()
			}), want)
		})
	}
}

func TestLogout_SessionEndsMeanwhile(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		l := mustLock(t, joinSpace(t, n), "r", EX)
		c.with(func(f *faults) { f.deaf = true })
		wantErr(t, l.Unlock(Value), nil)
		time.AfterFunc(time.Second, func() { c.expireNode("n1") })
		if err := n.Logout(t.Context()); !errors.Is(err, ErrNodeExpired) || !strings.Contains(err.Error(), `unlock "r"`) {
			t.Error(err)
		}
	})
}

func TestLogout_GivesBackWhatIsTakenMeanwhile(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		given := make(chan string, 2)
		ls := joinCached(t, c, &Cache{OnGiveBack: func(name string, _, _ Mode) { time.Sleep(time.Second); given <- name }})
		wantErr(t, mustLock(t, ls, "a", EX).Unlock(), nil)
		loggedOut := later(func() error { return ls.node.Logout(t.Context()) })
		synctest.Wait()
		wantErr(t, mustLock(t, ls, "b", EX).Unlock(), nil)
		wantErr(t, <-loggedOut, nil)
		wantEqual(t, "calls of OnGiveBack", len(given), 2)
	})
}

// A logout that has ended its wait accepts no call that it would have to wait for.
func TestLogout_RejectsCallsAfterItsWait(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ls := joinCached(t, c, &Cache{OnGiveBack: func(string, Mode, Mode) {}})
		before, l := mustLock(t, ls, "a", EX), mustLock(t, ls, "b", EX)
		wantErr(t, before.Unlock(), nil)
		wantEqual(t, "drained", ls.node.drainForLogout(t.Context(), core.LogoutMinimum), true)
		wantErr(t, l.Weaken(PR, nil), ErrClosed)
		wantErr(t, l.Unlock(), ErrClosed)
		wantErr(t, ls.node.Logout(t.Context()), nil)
	})
}
