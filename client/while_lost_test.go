package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/locks"
)

// loseLocks acts like a long suspend of the machine. The result acknowledges a new heartbeat.
func loseLocks(t *testing.T, n *Node) (regain func()) {
	t.Helper()
	synctest.Wait()
	n.core.Live.AddSuspend(time.Hour)
	wantErr(t, n.Valid(), ErrLost)
	return func() { n.core.Live.Acknowledge(n.core.Live.NextBeat()) }
}

// wantOnlyAfter checks that a call succeeds, but not before release is called.
func wantOnlyAfter(t *testing.T, result <-chan error, release func()) {
	t.Helper()
	pending(t, result)
	release()
	wantErr(t, <-result, nil)
}

func TestLost_ResultWaits(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, s.hold(PR).StartConvert(t.Context(), EX), nil)
		regain := loseLocks(t, s.ls.node)
		s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED mode: MODE_EX token: 2}")
		wantOnlyAfter(t, s.results, regain)
	})
}

func TestLost_CachedLockWaits(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ls := joinCached(t, c, &Cache{})
		wantErr(t, mustLock(t, ls, "a", EX).Unlock(), nil)
		regain := loseLocks(t, ls.node)
		wantOnlyAfter(t, later(func() error { _, err := ls.Lock(t.Context(), "a", EX); return err }), regain)
	})
}

func TestLost_DelegatedRangesWait(t *testing.T) {
	withDelegatedFile(t, func(t *testing.T, s *script) {
		r := Range{Owner: 2, Start: 5, End: 5, Kind: RangeRead}
		regain := loseLocks(t, s.ls.node)
		wantEqual(t, "granted while lost", Internal().Kernel(s.ls).RangeLockLocal("f", r), false)
		wantOnlyAfter(t, s.tryRange(r), regain)
		wantEqual(t, "granted while safe", Internal().Kernel(s.ls).RangeLockLocal("f", r), true)
		regain = loseLocks(t, s.ls.node)
		wantOnlyAfter(t, later(func() error { _, err := s.ls.RangeTest(t.Context(), "f", r); return err }), regain)
	})
}

func TestLost_DelegatedWaiterWaits(t *testing.T) {
	withDelegatedFile(t, func(t *testing.T, s *script) {
		waiter := later(func() error { _, err := s.ls.RangeLock(t.Context(), "f", Range{Owner: 2, Kind: RangeRead}); return err })
		regain := loseLocks(t, s.ls.node)
		wantEqual(t, "unlocked", Internal().Kernel(s.ls).RangeUnlockLocal("f", Range{Owner: 1}), true)
		time.Sleep(locks.LocalLimit)
		pending(t, waiter)
		s.accept("replies {seq: 4 outcome: OUTCOME_GRANTED token: 2}")
		wantOnlyAfter(t, waiter, regain)
	})
}

func TestLost_WithheldRangeIsUndone(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		ctx, cancel := context.WithCancel(t.Context())
		result := later(func() error { _, err := s.ls.RangeLock(ctx, "f", Range{Owner: 1, Kind: RangeRead}); return err })
		loseLocks(t, s.ls.node)
		s.accept("replies {seq: 2 outcome: OUTCOME_GRANTED token: 1}")
		cancel()
		wantErr(t, <-result, ErrLost)
		s.wantSent("RANGE_UNLOCK")
	})
}

func TestLost_ContextsEnd(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		wantErr(t, runOn(t.Context(), c, "n1", func(ctx context.Context) error {
			l := LockFrom(ctx)
			wantErr(t, ctx.Err(), nil)
			loseLocks(t, l.Lockspace().node)
			synctest.Wait()
			wantErr(t, context.Cause(ctx), ErrLost)
			_, err := job.From(ctx).Become(ctx)
			wantErr(t, err, ErrLost)
			return nil
		}), ErrLost)
	})
}

func TestDial_WaitsForAnAcknowledgement(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		c.with(func(f *faults) { f.mute = true })
		dialed := later(func() error {
			n, err := Dial(t.Context(), c.config("n1"))
			if err != nil {
				return err
			}
			return errors.Join(n.Valid(), n.Close())
		})
		wantOnlyAfter(t, dialed, func() { c.with(func(f *faults) { f.mute = false }) })
	})
}

func TestStream_EndOfSessionEndsLocks(t *testing.T) {
	for why, want := range map[error]error{
		ErrUnavailable: nil, ErrNodeExpired: ErrNodeExpired, ErrStaleIncarnation: ErrStaleIncarnation, ErrNoSession: ErrNoSession,
	} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			l := mustLock(t, joinSpace(t, dialNode(t, c, "n1")), "a", EX)
			c.cut(why)
			synctest.Wait()
			wantErr(t, l.Valid(), want)
			wantEqual(t, "in EX", l.Mode() == EX, want == nil)
		})
	}
}

// The servers take any message for a sign of life.
func TestProbe_FailureEndsTheStreamAtOnce(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n := dialNode(t, c, "n1")
		for _, stopped := range []bool{false, true} {
			p := live.Probe{Name: fmt.Sprint(stopped), Run: func(context.Context) error { return errBroken }, Every: time.Hour, Limit: time.Hour}
			if !stopped {
				p.Bound = time.Hour
			}
			n.core.Health.Start(n.core.Context(), &n.core.Running, []live.Probe{p})
			synctest.Wait()
			wantEqual(t, "in jeopardy", n.State() == StateJeopardy, stopped)
			wantEqual(t, "without a stream", n.Master() == "", stopped)
		}
	})
}

// The conversion is granted, but its caller is not told so.
func TestLost_FailedDowngradeIsADemotion(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		l := s.hold(EX)
		ctx, cancel := context.WithCancel(t.Context())
		converted := later(func() error { return l.Convert(ctx, PR) })
		s.wantSent("CONVERT PR")
		loseLocks(t, s.ls.node)
		s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED mode: MODE_PR token: 2}")
		cancel()
		wantErr(t, <-converted, ErrDemoted)
	})
}

// The session may outlast its stream, as with a minimum hold or Exec.
func TestDrain_WaitsForTheUndoOfARange(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		_, err := s.ls.TryRangeLock(shortly(t, time.Millisecond), "f", Range{Owner: 1, Kind: RangeRead})
		wantErr(t, err, context.DeadlineExceeded)
		drained := later(func() error { s.ls.node.drainForExec(t.Context()); return nil })
		pending(t, drained)
		s.accept("replies {seq: 2 outcome: OUTCOME_GRANTED token: 1}")
		s.wantSent("RANGE_UNLOCK")
		wantOnlyAfter(t, drained, func() { s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED}") })
	})
}
