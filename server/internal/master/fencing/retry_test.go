//go:build e2e

package fencing

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// rejecting is a leader whose log is full for the next commands of type C.
type rejecting[C state.Command] struct {
	tenure.Leader
	left int
}

func (l *rejecting[C]) Do(ctx context.Context, c state.Command) (state.Result, error) {
	if _, is := c.(C); is && l.left > 0 {
		l.left--
		return state.Result{}, gulmerr.ErrLimit
	}
	return l.Leader.Do(ctx, c)
}

// No second worker starts for a fence whose worker has returned.
func TestRetry_ProofIsProposedUntilItIsCommitted(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Term.Leader = &rejecting[state.FenceSucceeded]{r.Term.Leader, 3}
		r.WantWait("the fence", 3*time.Second, func() { r.fenceNode(r.Ctx, r.Ctx, r.Fail("n1")) })
		r.Want("state", r.StateOf("n1"), member.Fenced)
		r.Want("rounds", len(r.Power.Calls()), 1)
	})
}

func TestRetry_BlockedLoginPausesAfterEachFailedCommit(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Power.Set("n1", fencetest.Behaviour{Fail: 1, Late: true})
		r.tryFence(r.Fail("n1"))
		r.Acknowledge("n1")
		r.Term.Leader = &rejecting[state.LoginBlocked]{&rejecting[state.FenceReleased]{r.Term.Leader, 3}, 3}
		r.WantWait("the login", rigtest.Settle+6*time.Second, func() { r.unblockLogin(r.Within(time.Minute), rigtest.N1) })
		r.Want("still blocked", r.Record("n1").Ledger.Held, false)
		r.Want("answer in the ledger", fence.Power(lastAnswer(r.Record("n1"), r.Outlet()).Power), fence.PowerOn)
	})
}

func TestRetry_ReportIsDeliveredOnceOrGivenUp(t *testing.T) {
	for failures, want := range map[int]int{0: 1, 2: 3, 1 << 30: int(reportLimit/reportPeriod) + 1} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*reportLimit)
			defer cancel()
			var reports Reports
			reports.add(Report{NodeID: rigtest.N1})
			calls := 0
			reports.DeliverAll(ctx, func(context.Context, Report) bool { calls++; return calls > failures })
			if calls != want {
				t.Errorf("%d deliveries with %d failures, want %d", calls, failures, want)
			}
		})
	}
}

func TestRetry_SilentSBDIsAskedWithGrowingPauses(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.UseAgent(fence.SBDAgent)
		number := r.Holder("n1")
		r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
		ctx := r.Within(time.Minute)
		r.Loops.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				r.Beats.Received("n1", number, 1)
			}
		})
		r.watchPrerequisites(ctx, rigtest.N1)
		if asked := r.Power.Asked("n1"); asked < 2 || asked > 6 {
			r.T.Errorf("asked %d times in a minute", asked)
		}
	})
}

// recordingSwitch notes whether each on was to ask for the status first, and fails the first ones.
type recordingSwitch struct {
	failures int
	asked    []bool
}

func (s *recordingSwitch) PowerOn(_ context.Context, _ fence.Plan, _ fence.Feed, askFirst bool, _ fence.Hooks) error {
	if s.asked = append(s.asked, askFirst); len(s.asked) <= s.failures {
		return errors.New("no answer")
	}
	return nil
}

func TestPowerOn_AsksFirstUnlessTheMachineIsKnownToBeOff(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*rig, *recordingSwitch)
		want   []bool
	}{
		"undisturbed":       {func(*rig, *recordingSwitch) {}, []bool{false}},
		"retry after pause": {func(_ *rig, s *recordingSwitch) { s.failures = 5 }, []bool{false, true}},
		"late off":          {func(r *rig, _ *recordingSwitch) { r.Record("n1").Fence.Late = true }, []bool{true}},
		"late on":           {func(r *rig, _ *recordingSwitch) { r.Record("n1").Ledger.PowerOn.Late = r.Clock() + 1000 }, []bool{true}},
		"logged in": {func(r *rig, _ *recordingSwitch) {
			r.Login("n1", func(req *member.LoginRequest) { req.BootID = "next" })
		}, []bool{true}},
	} {
		onRig(t, 1, func(r *rig) {
			p, s := r.switchedOff(), &recordingSwitch{}
			p.switcher = s
			tt.change(r, s)
			ctx := r.Within(r.fencePause(0) * 3 / 2)
			p.run(ctx, ctx)
			if !slices.Equal(s.asked, tt.want) {
				r.T.Errorf("%s: %v, want %v", name, s.asked, tt.want)
			}
		})
	}
}

func TestWhileTrue_EndsWithItsCondition(t *testing.T) {
	for _, falseAfter := range []time.Duration{0, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			limited, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began := time.Now()
			ctx, stop := whileTrue(limited, time.Second, errNoContact, func() bool { return time.Since(began) < falseAfter })
			defer stop()
			<-ctx.Done()
			if took := time.Since(began); took != falseAfter || !errors.Is(context.Cause(ctx), errNoContact) {
				t.Errorf("ended after %v with %v, want %v", took, context.Cause(ctx), falseAfter)
			}
		})
	}
}

func TestWhileTrue_StopWaitsForARunningCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Bool
		_, stop := whileTrue(t.Context(), time.Second, errNoContact, func() bool {
			running.Store(true)
			defer running.Store(false)
			time.Sleep(time.Minute)
			return true
		})
		time.Sleep(2 * time.Second)
		if stop(); running.Load() {
			t.Error("the check still runs")
		}
	})
}
