//go:build e2e

package client

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestDial_WaitsOnlyForADaemonThatHasBeenStarted(t *testing.T) {
	dials := func(ctx context.Context, cfg Config) error { _, err := Dial(ctx, cfg); return err }
	leads := func(ctx context.Context, cfg Config) error { return Lead(ctx, "a", nil, WithConfig(cfg)) }
	for _, x := range []struct {
		call   func(context.Context, Config) error
		file   string
		reason error
		waits  bool
	}{
		{dials, "other", fs.ErrNotExist, false},
		{dials, live.ProofFile, fs.ErrNotExist, true},
		{dials, job.LoginFile, fs.ErrNotExist, true},
		{leads, "other", fs.ErrNotExist, true},
		{leads, "other", fs.ErrPermission, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir, began := t.TempDir(), time.Now()
			wantErr(t, os.WriteFile(filepath.Join(dir, x.file), nil, 0o600), nil)
			cfg := Config{Socket: filepath.Join(dir, "node.sock"), Dialer: func(context.Context, string) (net.Conn, error) { return nil, x.reason }}
			if err := x.call(shortly(t, time.Second), cfg); err == nil || x.waits != (time.Since(began) > 0) {
				t.Errorf("with the file %s and %v: %v after %v", x.file, x.reason, err, time.Since(began))
			}
		})
	}
}

func TestDial_DropsTheRecordOfARejectedProgram(t *testing.T) {
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		d.onLogin = failsFirst(ErrInvalid)
		_, err := Dial(t.Context(), d.config)
		wantErr(t, err, ErrInvalid)
		wantEqual(t, "logouts", d.cluster.answeredLogouts(), 1)
	})
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		d.config.OnEnd, d.onStream = FenceNode, failsFirst(ErrNoSession)
		d.config.SinceBoot = func() time.Duration {
			if d.logins.Load() == 1 {
				return time.Hour // the proof of life is too old for the first login
			}
			return time.Minute
		}
		dialWithConfig(t, d.config)
		wantEqual(t, "logouts", d.cluster.answeredLogouts(), 1)
	})
}

func TestDial_DropsALoginThatTheDaemonGotBeforeItWentAway(t *testing.T) {
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		var newest atomic.Pointer[net.Conn]
		var away atomic.Bool
		dial := d.config.Dialer
		d.config.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			if away.Load() {
				return nil, syscall.ECONNREFUSED
			}
			conn, err := dial(ctx, addr)
			newest.Store(&conn)
			return conn, err
		}
		d.onLogin = func(context.Context, int32) error {
			away.Store(true)
			return errors.Join(ErrUnavailable, (*newest.Load()).Close())
		}
		_, err := Dial(shortly(t, 5*time.Second), d.config)
		wantErr(t, err, context.DeadlineExceeded)
		away.Store(false)
		time.Sleep(time.Minute)
		wantEqual(t, "logouts", d.cluster.answeredLogouts(), 1)
	})
}

// The session of the first attempt would get the machine fenced.
func TestDial_LogsOutAnUnansweredLoginAfterARejection(t *testing.T) {
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		d.onLogin = func(ctx context.Context, call int32) error {
			if call == 1 {
				return hangsUntilTheEnd(ctx, call)
			}
			return failsFirst(ErrLimit)(ctx, call-1)
		}
		_, err := Dial(t.Context(), d.direct)
		wantErr(t, err, ErrLimit)
		wantEqual(t, "logouts", d.cluster.answeredLogouts(), 1)
	})
}

// lateTimer is a context that ends some time after its deadline.
type lateTimer struct {
	context.Context
	deadline time.Time
}

func (c lateTimer) Deadline() (time.Time, bool) { return c.deadline, true }

func TestDial_LogsOutALoginWhoseDeadlineTheServerReportsFirst(t *testing.T) {
	for logouts, onLogin := range []func(context.Context, int32) error{failsFirst(ErrLimit), hangsUntilTheEnd} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			const limit = 100 * time.Millisecond
			d.onLogin = func(ctx context.Context, call int32) error {
				if call > 1 {
					return nil // the logout repeats the login to learn its session
				}
				return onLogin(ctx, call)
			}
			if _, err := Dial(lateTimer{shortly(t, limit+time.Microsecond), time.Now().Add(limit)}, d.direct); err == nil {
				t.Fatal("logged in")
			}
			wantEqual(t, "logouts", d.cluster.answeredLogouts(), logouts)
		})
	}
}

func TestLoginFile_IsReplacedIfDamagedButNotIfUnreadable(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg := c.config("n1")
		cfg.daemon.RunDir = t.TempDir()
		path := filepath.Join(cfg.daemon.RunDir, job.LoginFile)
		wantErr(t, os.Symlink(job.LoginFile, path), nil)
		_, err := Dial(t.Context(), cfg)
		wantErr(t, err, syscall.ELOOP)

		wantErr(t, errors.Join(os.Remove(path), os.WriteFile(path, []byte("short"), 0o600)), nil)
		n := dialWithConfig(t, cfg)
		kept, err := os.ReadFile(path)
		wantErr(t, err, nil)
		wantEqual(t, "login ID", string(kept), string(n.core.LoginID))
	})
}

func TestStream_UnansweredAttachIsReplacedOnAnotherNetwork(t *testing.T) {
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		d.onStream = func(ctx context.Context, call int32) error {
			if call <= 2 { // the second connection is opened before the first is silent
				return hangsUntilTheEnd(ctx, call)
			}
			return nil
		}
		var usesSecond atomic.Bool
		d.direct.Servers = []string{d.cluster.addr(0) + "," + d.cluster.addr(1)}
		d.direct.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			if strings.HasPrefix(addr, d.cluster.addr(1)) {
				usesSecond.Store(true)
			}
			return d.config.Dialer(ctx, addr)
		}
		n, err := Dial(shortly(t, 2*d.cluster.expiry), d.direct)
		wantErr(t, err, nil)
		wantErr(t, n.Close(), nil)
		wantEqual(t, "has tried the second network", usesSecond.Load(), true)
		wantEqual(t, "master after Close", n.Master(), "")
		ended := 0
		for e := range n.Events() {
			if e.Kind == EventDisconnected {
				ended++
			}
		}
		wantEqual(t, "streams whose end is reported", ended, 1)
	})
}

// The servers take any message for a sign of life.
func TestProbe_FailureDuringTheAttachEndsIt(t *testing.T) {
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		attaching := make(chan struct{})
		d.onStream = func(_ context.Context, call int32) error {
			if call == 2 {
				attaching <- struct{}{}
				<-attaching
			}
			return nil
		}
		n := dialWithConfig(t, d.direct)
		d.cluster.cut(ErrUnavailable)
		<-attaching
		stopHeartbeats(n)
		close(attaching)
		synctest.Wait()
		wantEqual(t, "master", n.Master(), "")
	})
}

func TestProbe_FailureWhileConnectingSendsNoAttach(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, connecting := c.config("n1"), make(chan struct{})
		var restarted atomic.Bool
		cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			if restarted.Swap(false) {
				connecting <- struct{}{}
				<-connecting
			}
			return c.dial(ctx, addr)
		}
		n, attaches := dialWithConfig(t, cfg), 0
		restarted.Store(true)
		c.stop(c.addr(0))
		c.start(c.addr(0))
		<-connecting
		stopHeartbeats(n)
		c.with(func(f *faults) { f.rewrite = func(*fakeSession, *gulmv1.SessionReply) { attaches++ } })
		close(connecting)
		synctest.Wait()
		wantEqual(t, "messages of the server", attaches, 0)
	})
}

func stopHeartbeats(n *Node) {
	synctest.Wait()
	n.core.Health.Start(n.core.Context(), &n.core.Running, []live.Probe{{Name: "disk", Run: func(context.Context) error { return errBroken }, Every: time.Hour, Limit: time.Hour}})
	synctest.Wait()
}

func TestProbe_PausesByDefault(t *testing.T) {
	p, err := Probe{Name: "disk", Run: func(context.Context, *Node) error { return nil }}.withDefaults()
	wantErr(t, err, nil)
	wantEqual(t, "pause", p.Every, DefaultProbeEvery)
}
