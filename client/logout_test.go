package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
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
		"ended context":   {want: logoutMinimum},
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

// A caller that still waits gets its own error.
func TestLogout_DoesNotWaitForBlockedCalls(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		ls := joinSpace(t, n)
		c.with(func(f *faults) { f.deaf = true })
		n.startRoundTrip()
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
			other := mustLock(t, LockFrom(ctx).space, "other", EX)
			c.cut(ErrUnavailable)
			wantErr(t, other.Unlock(), nil)
			if err := Exec(ctx, path); err == nil || c.left() != 1 {
				t.Errorf("%d locks at the exec: %v", c.left(), err)
			}
			return nil
		}), nil)
	})
}
