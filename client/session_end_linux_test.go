//go:build e2e

package client

import (
	"context"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// hookedDaemon is a jobDaemon whose calls a test can delay or reject. Each hook gets the number of the call, from 1.
type hookedDaemon struct {
	*jobDaemon
	onLogin, onLogout, onHold func(ctx context.Context, call int32) error
	onStream                  func(ctx context.Context, call int32) error
	logins, logouts, streams  atomic.Int32
	holds, canceledHolds      atomic.Int32
	// direct is the Config of a node that takes this daemon for its lock server.
	direct Config
}

func withHookedDaemon(t *testing.T, test func(*testing.T, *hookedDaemon)) {
	withJobDaemon(t, func(t *testing.T, plain *jobDaemon) {
		passes := func(context.Context, int32) error { return nil }
		d := &hookedDaemon{jobDaemon: plain, onLogin: passes, onLogout: passes, onHold: passes, onStream: passes, direct: plain.cluster.config("n1")}
		d.config.Dialer = serveVariant(t, d)
		d.direct.Dialer = d.config.Dialer
		test(t, d)
	})
}

func failsFirst(err error) func(context.Context, int32) error {
	return func(_ context.Context, call int32) error {
		if call == 1 {
			return err
		}
		return nil
	}
}

func (d *hookedDaemon) Login(ctx context.Context, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	reply, err := d.jobDaemon.Login(ctx, req)
	if err := d.onLogin(ctx, d.logins.Add(1)); err != nil {
		return nil, gulmerr.ToStatus(err)
	}
	return reply, err
}

func (d *hookedDaemon) Logout(ctx context.Context, req *gulmv1.LogoutRequest) (*gulmv1.LogoutReply, error) {
	if err := d.onLogout(ctx, d.logouts.Add(1)); err != nil {
		return nil, gulmerr.ToStatus(err)
	}
	return d.jobDaemon.Logout(ctx, req)
}

func (d *hookedDaemon) Hold(ctx context.Context, req *gulmv1.HoldRequest) (*gulmv1.HoldReply, error) {
	if err := d.onHold(ctx, d.holds.Add(1)); err != nil {
		return nil, gulmerr.ToStatus(err)
	}
	if req.GetHoldMs() == 0 {
		d.canceledHolds.Add(1)
	}
	return &gulmv1.HoldReply{}, nil
}

func (d *hookedDaemon) Session(stream grpc.BidiStreamingServer[gulmv1.SessionRequest, gulmv1.SessionReply]) error {
	if err := d.onStream(stream.Context(), d.streams.Add(1)); err != nil {
		return gulmerr.ToStatus(err)
	}
	return d.jobDaemon.Session(stream)
}

func dialWithConfig(t *testing.T, cfg Config) *Node {
	t.Helper()
	n, err := Dial(t.Context(), cfg)
	wantErr(t, err, nil)
	t.Cleanup(n.closeSession)
	synctest.Wait() // a program does not wait for its stream
	return n
}

// answeredLogouts returns how many logouts have ended a session.
func (c *fakeCluster) answeredLogouts() int {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.logouts
}

func hangsUntilTheEnd(ctx context.Context, _ int32) error {
	<-ctx.Done()
	return ErrUnavailable
}

// The daemon needs its record to kill the program or to get the machine fenced.
func TestExpiredSession_IsDroppedUnlessTheDaemonHasToAct(t *testing.T) {
	closes := func(n *Node) { _ = n.Close() }
	logsOut := func(n *Node) { _ = n.Logout(context.Background()) }
	for name, x := range map[string]struct {
		configure func(*hookedDaemon)
		end       func(*Node)
		want      int
	}{
		"close":          {func(*hookedDaemon) {}, closes, 1},
		"logout":         {func(*hookedDaemon) {}, logsOut, 1},
		"with a lease":   {func(d *hookedDaemon) { d.config.Lease = time.Minute }, closes, 0},
		"with FenceNode": {func(d *hookedDaemon) { d.config.OnEnd = FenceNode }, closes, 0},
		"without daemon": {func(d *hookedDaemon) { d.config = d.direct }, logsOut, 0},
	} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			x.configure(d)
			n := dialWithConfig(t, d.config)
			d.cluster.cut(ErrNodeExpired)
			synctest.Wait()
			x.end(n)
			wantEqual(t, name+": logouts", d.cluster.answeredLogouts(), x.want)
			wantEqual(t, name+": logouts that wait for jobs", int(d.awaiting.Load()), x.want)
		})
	}
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		n := dialWithConfig(t, d.config)
		l := mustLock(t, joinSpace(t, n), "a", EX)
		d.cluster.with(func(f *faults) { f.deaf = true })
		wantErr(t, l.Unlock(), nil)
		loggedOut := later(func() error { return n.Logout(t.Context()) })
		d.cluster.cut(ErrNodeExpired)
		wantErr(t, <-loggedOut, ErrNodeExpired)
		wantEqual(t, "logouts after an expiry during the wait", d.awaiting.Load(), 1)
	})
}

func TestLocalLogout_ContinuesOnlyIfItHasNoAnswer(t *testing.T) {
	for _, x := range []struct {
		first   func(context.Context, int32) error
		want    error
		note    string
		logouts int
	}{
		{hangsUntilTheEnd, context.DeadlineExceeded, "logged out\n", 1},
		{failsFirst(ErrInUse), ErrInUse, "", 0},
		{failsFirst(ErrNoSession), nil, "", 0},
	} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			began := time.Now()
			d.onLogout = func(ctx context.Context, call int32) error {
				if time.Since(began) < core.LogoutMinimum {
					return x.first(ctx, call)
				}
				return nil
			}
			n := dialWithConfig(t, d.config)
			path := n.jobs.Family.File().Name()
			wantErr(t, n.Logout(shortly(t, 0)), x.want)
			time.Sleep(time.Minute)
			note, err := os.ReadFile(path)
			wantErr(t, err, nil)
			wantEqual(t, "note", string(note), x.note)
			wantEqual(t, "logouts", d.cluster.answeredLogouts(), x.logouts)
		})
	}
}

func TestLogout_WithoutAnAnswerKeepsTheLoginOfTheDaemon(t *testing.T) {
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		d.direct.daemon.RunDir, d.onLogout = t.TempDir(), hangsUntilTheEnd
		wantErr(t, dialWithConfig(t, d.direct).Logout(shortly(t, 0)), context.DeadlineExceeded)
		wantEqual(t, "has a login", machine.HasLogin(d.direct.daemon.RunDir), true)
	})
}

func TestMinHold_IsCanceledOnlyForALockThatWasGivenUp(t *testing.T) {
	for name, x := range map[string]struct {
		answers  map[int32]error
		unlocks  bool
		want     error
		canceled int32
	}{
		"job has run":        {},
		"hold has failed":    {answers: map[int32]error{1: ErrInvalid}, want: ErrInvalid, canceled: 1},
		"cancel is repeated": {answers: map[int32]error{2: ErrUnavailable}, unlocks: true, canceled: 1},
	} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			d.onHold = func(_ context.Context, call int32) error { return x.answers[call] }
			wantErr(t, RunLocked(t.Context(), "a", func(ctx context.Context) error {
				if x.unlocks {
					return LockFrom(ctx).Unlock()
				}
				return nil
			}, WithConfig(d.config), WithMinHold(time.Hour)), x.want)
			wantEqual(t, name, d.canceledHolds.Load(), x.canceled)
		})
	}
}

func TestRunLocked_WaitForAnUnlockAfterItsContext(t *testing.T) {
	for name, x := range map[string]struct {
		direct, writes bool
		lock           Flag
		want           time.Duration
	}{
		"plain":          {want: job.LogoutGrace},
		"without daemon": {direct: true, want: core.LogoutMinimum},
		"persistent":     {lock: Persistent, want: core.LogoutMinimum},
		"writes":         {writes: true, want: core.LogoutMinimum},
	} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			if x.direct {
				d.config = d.direct
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			began := time.Now()
			_ = d.run(ctx, "a", func(ctx context.Context) error {
				l, err := LockFrom(ctx).Lockspace().Lock(ctx, "b", EX, x.lock)
				wantErr(t, err, nil)
				d.cluster.with(func(f *faults) { f.deaf = true })
				cancel()
				if x.writes {
					l.SetValue([]byte("new"))
				}
				return l.Unlock()
			})
			wantEqual(t, name, time.Since(began), x.want)
		})
	}
}

func TestRunLocked_PostponedLogoutReportsOnlyALostWrite(t *testing.T) {
	for writes, want := range map[bool]error{false: nil, true: ErrNotConfirmed} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			d.config.OnEnd = KeepLocks
			wantErr(t, d.run(shortly(t, time.Second), "a", func(ctx context.Context) error {
				d.cluster.with(func(f *faults) { f.deaf = true })
				_, err := LockFrom(ctx).Lockspace().Lock(ctx, "b", EX)
				wantErr(t, err, context.DeadlineExceeded)
				if writes {
					LockFrom(ctx).SetValue([]byte("new"))
				}
				return LockFrom(ctx).Unlock()
			}), want)
			wantEqual(t, "logouts before the withdrawal", d.cluster.answeredLogouts(), 0)
			d.cluster.with(func(f *faults) { f.deaf = false })
			d.cluster.cut(ErrUnavailable)
			time.Sleep(time.Minute)
			wantEqual(t, "logouts after it", d.cluster.answeredLogouts(), 1)
		})
	}
}

// The call may have got its lock when the servers stop answering.
func TestLogout_SparesWhatACallMayHaveInherited(t *testing.T) {
	for name, take := range map[string]func(context.Context, *Lockspace) error{
		"lock": func(ctx context.Context, ls *Lockspace) error { _, err := ls.Lock(ctx, "k", EX); return err },
		"key":  func(ctx context.Context, ls *Lockspace) error { _, err := ls.Gulm().State(ctx, "k", 1, CW); return err },
	} {
		for onEnd, want := range map[ProgramEnd]int{KeepLocks: 0, ReleaseLocks: 1} {
			withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
				d.config.OnEnd = onEnd
				ls := joinSpace(t, dialWithConfig(t, d.config))
				d.cluster.with(func(f *faults) { f.cutAfter = func(*gulmv1.Request) bool { f.deaf = true; return false } })
				taken := later(func() error {
					_, _ = ls.Lock(t.Context(), "first", EX)
					return take(t.Context(), ls)
				})
				pending(t, taken)
				_ = ls.node.Logout(t.Context())
				wantEqual(t, name+": logouts", d.cluster.answeredLogouts(), want)
			})
		}
	}
}

func TestReturnInherited_EndsWithTheCallsOrTheSession(t *testing.T) {
	for _, closes := range []bool{false, true} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			d.config.OnEnd = KeepLocks
			n, returned := dialWithConfig(t, d.config), make(chan bool, 1)
			done := n.beginTaking()
			go func() { returned <- n.returnInherited(t.Context(), 0, time.Second) }()
			pending(t, returned)
			defer n.beginTaking()() // too late to get a lock
			if closes {
				n.closeSession()
			} else {
				done()
			}
			wantEqual(t, "returned", <-returned, true)
		})
	}
}

func crashWithDeferredLogout(n *Node) {
	outcomeOf(func() {
		defer n.Logout(context.Background()) //nolint:errcheck // only a call that is deferred itself sees the panic
		panic(errBroken)
	})
}

func TestCrash_KeepsOnlyLocksThatWereNotGivenUp(t *testing.T) {
	for _, loggingOut := range []bool{false, true} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			cfg, want := c.config("n1"), 1
			cfg.OnEnd = FenceNode
			ls := joinSpace(t, dialWithConfig(t, cfg))
			mustLock(t, ls, "kept", EX)
			l := mustLock(t, ls, "unlocked", EX)
			c.with(func(f *faults) { f.deaf = true })
			wantErr(t, l.Unlock(), nil)
			if loggingOut {
				want = 0
				later(func() error { return ls.node.Logout(t.Context()) })
			} else {
				synctest.Wait()
				c.with(func(f *faults) { f.deaf = false })
				time.AfterFunc(time.Millisecond, func() { c.cut(ErrUnavailable) })
			}
			crashWithDeferredLogout(ls.node)
			wantEqual(t, "locks", c.left(), want)
		})
	}
}

func TestDrain_WaitsForAGrantThatBeatItsCancel(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		_, err := s.ls.Lock(shortly(t, time.Millisecond), "a", EX)
		wantErr(t, err, context.DeadlineExceeded)
		s.accept("replies {seq: 2 outcome: OUTCOME_QUEUED} replies {seq: 3 outcome: OUTCOME_GRANTED mode: MODE_EX}")
		drained := later(func() error { s.ls.node.drainForExec(t.Context()); return nil })
		pending(t, drained)
		s.eventFor(s.ls.node.core.Numbers.Last, grantedWithToken)
		wantOnlyAfter(t, drained, func() { s.accept("replies {seq: 4 outcome: OUTCOME_UNLOCKED}") })
	})
}

func TestLogout_WaitsForTheFlushOfALockInUseWhileTheSessionLasts(t *testing.T) {
	for _, want := range []error{nil, ErrNodeExpired} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			flushed, flush := context.WithCancel(t.Context())
			defer flush()
			ls := joinCached(t, c, &Cache{OnGiveBack: func(string, Mode, Mode) { <-flushed.Done() }})
			wantErr(t, mustLock(t, ls, "a", EX).Unlock(), nil)
			mustLock(t, ls, "a", PR)
			loggedOut := later(func() error { return ls.node.Logout(t.Context()) })
			pending(t, loggedOut)
			if want == nil {
				flush()
			} else {
				c.cut(want)
			}
			wantErr(t, <-loggedOut, want)
		})
	}
}

func TestGiveUp_OfAnEndedLockNeedsNoAnswer(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		l := s.hold(EX)
		wantErr(t, l.Unlock(), nil)
		wantEqual(t, "has ended", core.IsClosed(l.use.GiveUp()), true)
	})
}

// A logout must also wait in the moment between two locks of a set, which is too short for a test to hit.
func TestLockSet_CountsAsTakingBesideItsLocks(t *testing.T) {
	withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
		d.config.OnEnd = KeepLocks
		ls := joinSpace(t, dialWithConfig(t, d.config))
		d.cluster.with(func(f *faults) { f.holdReplies = true })
		taken := later(func() error { _, err := ls.LockSet(t.Context(), []SetEntry{{Name: "a", Mode: EX}}); return err })
		wantEqual(t, "calls that may inherit", ls.node.taking, 2)
		wantOnlyAfter(t, taken, func() { d.cluster.with(func(f *faults) { f.holdReplies = false }) })
		wantEqual(t, "calls afterwards", ls.node.taking, 0)
	})
}
