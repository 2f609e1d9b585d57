//go:build e2e

package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/joblock"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

func emptyJob(context.Context) error { return nil }

func TestLead_ResignsByGivingItsLockUp(t *testing.T) {
	for name, x := range map[string]struct {
		first func(ctx context.Context, l *Lock, cancel func())
		terms int
	}{
		"unlock":  {func(_ context.Context, l *Lock, _ func()) { _ = l.Unlock() }, 1},
		"logout":  {func(ctx context.Context, l *Lock, _ func()) { _ = l.Lockspace().node.Logout(ctx) }, 1},
		"suspend": {func(_ context.Context, l *Lock, _ func()) { l.Lockspace().node.core.Live.AddSuspend(time.Hour) }, 2},
		"shutdown": {func(_ context.Context, l *Lock, cancel func()) {
			l.Lockspace().node.core.Live.AddSuspend(time.Hour)
			cancel()
		}, 1},
	} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			terms := 0
			wantErr(t, Lead(ctx, "a", func(ctx context.Context, _ uint64) error {
				if terms++; terms == 1 {
					synctest.Wait()
					x.first(ctx, LockFrom(ctx), cancel)
				}
				return errBroken
			}, WithConfig(c.config("n1"))), errBroken)
			wantEqual(t, name+": terms", terms, x.terms)
		})
	}
}

func TestLead_WaitsAtALimitOnlyWithoutWithWait(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		c.with(func(f *faults) { f.login = ErrLimit })
		began, ctx := time.Now(), shortly(t, 3*limitPause/2)
		wantErr(t, Lead(ctx, "a", nil, WithConfig(c.config("n1")), WithWait(time.Hour)), ErrLimit)
		wantEqual(t, "time with WithWait", time.Since(began), 0)
		wantErr(t, Lead(ctx, "a", nil, WithConfig(c.config("n1"))), ErrLimit)
		wantEqual(t, "time without it", time.Since(began), 3*limitPause/2)
	})
}

func TestRunLocked_LoginTellsWhetherTheWaitIsLimited(t *testing.T) {
	for want, options := range map[gulmv1.JobWait][]RunOption{gulmv1.JobWait_JOB_WAIT_UNLIMITED: nil, gulmv1.JobWait_JOB_WAIT_LIMITED: {WithWait(0)}} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			told := make(chan gulmv1.JobWait, 1)
			c.with(func(f *faults) {
				f.onLogin = func(req *gulmv1.LoginRequest, _ *gulmv1.LoginReply) { told <- req.GetJob() }
			})
			wantErr(t, runOn(t.Context(), c, "n1", emptyJob, options...), nil)
			wantEqual(t, "job", <-told, want)
		})
	}
}

func TestRunLocked_NestedJobThatCanGetItsLockIsNoDeadlock(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		wantEqual(t, "lock outside a job", LockFrom(t.Context()), nil)
		wantErr(t, runOn(t.Context(), c, "n1", func(ctx context.Context) error {
			return runOn(ctx, c, "n1", emptyJob, WithLockspace("other", JoinOptions{}))
		}), nil)
		wantErr(t, runOn(t.Context(), c, "n1", func(outer context.Context) error {
			return runOn(t.Context(), c, "n2", func(context.Context) error {
				return runOn(outer, c, "n1", emptyJob, WithMode(PR), WithWait(0))
			}, WithMode(PW))
		}, WithMode(CR)), ErrTryFailed)
	})
}

func TestRunLocked_ReaderBehindAWriterLearnsTheHolder(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		var writer <-chan error
		waits := make(chan string, 1)
		err := runOn(t.Context(), c, "n1", func(context.Context) error {
			writer = later(func() error {
				return runOn(t.Context(), c, "n2", emptyJob, WithOnWait(func(why string) { waits <- why }))
			})
			return runOn(t.Context(), c, "n3", emptyJob, WithMode(PR), WithWait(0))
		}, WithMode(PR))
		if taken := (*joblock.TakenError)(nil); !errors.As(err, &taken) || len(taken.Holders) != 1 {
			t.Errorf("%v, want one holder", err)
		}
		wantErr(t, <-writer, nil)
		wantEqual(t, "calls of WithOnWait", len(waits), 1)
	})
}

func TestRunLocked_LoginMayTakeTheWholeWait(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		c.with(func(f *faults) { f.login = ErrNoQuorum })
		time.AfterFunc(2*timing.JobAnswer, func() { c.with(func(f *faults) { f.login = nil }) })
		wantErr(t, runOn(t.Context(), c, "n1", emptyJob, WithWait(time.Minute)), nil)
	})
}

// Without a node daemon, a logout that is given up gets the machine fenced.
func TestRunLocked_OnlyATryOutlastsItsWaitToLogOut(t *testing.T) {
	for wait, want := range map[time.Duration]int{0: 1, time.Second: 0} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			began := time.Now()
			d.onLogout = func(context.Context, int32) error {
				if time.Since(began) < time.Minute {
					return ErrNoQuorum
				}
				return nil
			}
			d.cluster.with(func(f *faults) { f.deaf = true })
			wantErr(t, RunLocked(shortly(t, 2*time.Minute), "a", emptyJob, WithConfig(d.direct), WithWait(wait)), ErrUnavailable)
			wantEqual(t, "logouts", d.cluster.answeredLogouts(), want)
		})
	}
}

func TestRunLocked_HoldBeginsAgainAfterADoubt(t *testing.T) {
	for _, endsBeforeTheAnswer := range []bool{true, false} {
		withHookedDaemon(t, func(t *testing.T, d *hookedDaemon) {
			var n *Node
			d.onHold = func(_ context.Context, call int32) error {
				if call == 1 {
					if regain := loseLocks(t, n); endsBeforeTheAnswer {
						regain()
					} else {
						time.AfterFunc(time.Millisecond, regain)
					}
				}
				return nil
			}
			n = dialWithConfig(t, d.direct)
			l := mustLock(t, joinSpace(t, n), "a", EX)
			synctest.Wait()
			n.jobs.Local = true // it keeps its own heartbeats
			admitted, err := (&run{Terms: joblock.Terms{Wait: -1, MinHold: time.Hour}}).admit(t.Context(), l)
			wantErr(t, err, nil)
			wantErr(t, admitted.held.Err(), nil)
			wantEqual(t, "holds", d.holds.Load(), 2)
		})
	}
}

func TestRunLocked_JobDoesNotStartWithoutItsLock(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		l := s.hold(EX)
		wantErr(t, l.Unlock(), nil)
		_, err := (&run{Terms: joblock.Terms{Wait: -1}}).admit(t.Context(), l)
		wantErr(t, err, ErrNotHeld)
	})
}

func TestRunLocked_ClusterLeaseReplacesOnlyTheDefaultPolicy(t *testing.T) {
	n := &Node{core: &core.Session{}}
	*field[time.Duration](n.core, "clusterLease") = time.Minute
	for _, x := range []struct {
		given JoinOptions
		want  time.Duration
	}{{JoinOptions{}, time.Minute}, {JoinOptions{Lease: time.Second}, time.Second}, {JoinOptions{Policy: PolicyLease}, 0}} {
		wantEqual(t, "lease", (&run{join: x.given}).joinOptions(n).Lease, x.want)
	}
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		wantEqual(t, "lease in a cluster that fences", joinSpace(t, dialNode(t, c, "n1")).core.Lease(), 0)
	})
}

func TestWithMaxTime_RejectsANegativeTime(t *testing.T) {
	for limit, want := range map[time.Duration]error{-time.Second: ErrInvalid, 0: nil, time.Second: nil} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			wantErr(t, runOn(t.Context(), c, "n1", func(context.Context) error { return nil }, WithMaxTime(limit)), want)
		})
	}
}
