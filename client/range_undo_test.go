//go:build e2e

package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/rangebook"
	"lock_gulmd/client/internal/rangelock"
)

// grantTooLate answers a request for the first byte of f after its caller has given up.
func (s *script) grantTooLate(seq int) {
	s.t.Helper()
	_, err := s.ls.TryRangeLock(shortly(s.t, time.Millisecond), "f", Range{Owner: 1, Kind: RangeRead})
	wantErr(s.t, err, context.DeadlineExceeded)
	wantEqual(s.t, "locks are reported as lost", errors.Is(err, ErrLost), false)
	s.accept(fmt.Sprintf("replies {seq: %d outcome: OUTCOME_GRANTED token: 2}", seq))
}

func TestRangeUndo_AfterEachKindOfRelease(t *testing.T) {
	for _, release := range []func(context.Context, *Lockspace) error{
		func(ctx context.Context, ls *Lockspace) error { return ls.RangeUnlock(ctx, "f", Range{Owner: 1}) },
		func(ctx context.Context, ls *Lockspace) error {
			_, err := ls.Gulm().Withdraw(ctx, []byte("f"))
			return err
		},
	} {
		withScript(t, func(t *testing.T, s *script) {
			wantOnlyAfter(t, s.tryRange(Range{Owner: 1, Kind: RangeRead}), func() { s.accept("replies {seq: 2 outcome: OUTCOME_GRANTED token: 1}") })
			released := later(func() error { return release(t.Context(), s.ls) })
			wantOnlyAfter(t, released, func() { s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED}") })
			s.grantTooLate(4)
			s.wantSent("RANGE_UNLOCK")
			s.accept("replies {seq: 5 outcome: OUTCOME_UNLOCKED}")
			time.Sleep(rangelock.UndoPause)
			s.wantSent("")
		})
	}
}

func TestRangeUndo_IsNotRepeatedAfterTheLeave(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		s.grantTooLate(2)
		s.accept(`replies {seq: 3 reason: "LIMIT"}`)
		left := later(func() error { return s.ls.Leave(t.Context()) })
		wantOnlyAfter(t, left, func() { s.accept("replies {seq: 4 outcome: OUTCOME_LEFT}") })
		time.Sleep(rangelock.UndoPause)
		s.wantSent("")
	})
}

func TestLeave_DoesNotWaitForAQueuedRange(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		later(func() error { _, err := s.ls.RangeLock(t.Context(), "f", Range{Owner: 1, Kind: RangeRead}); return err })
		s.accept("replies {seq: 2 outcome: OUTCOME_QUEUED}")
		later(func() error { return s.ls.Leave(t.Context()) })
		s.wantSent("LEAVE")
	})
}

func TestRejectedDowngrade_IsNoDemotion(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantOnlyAfter(t, s.tryRange(Range{Owner: 1, Kind: RangeWrite}), func() { s.accept("replies {seq: 2 outcome: OUTCOME_GRANTED token: 1}") })
		read := s.tryRange(Range{Owner: 1, Kind: RangeRead})
		s.accept(`replies {seq: 3 reason: "TRY_FAILED"}`)
		err := <-read
		wantErr(t, err, ErrTryFailed)
		wantEqual(t, "demoted", errors.Is(err, ErrDemoted), false)
	})
}

func TestPatientRange_WaitsForTheAnswer(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		ctx := rangebook.Patient(shortly(t, time.Millisecond))
		taken := later(func() error { _, err := s.ls.TryRangeLock(ctx, "f", Range{Owner: 1, Kind: RangeRead}); return err })
		time.Sleep(2 * core.VerdictLimit)
		wantOnlyAfter(t, taken, func() { s.accept("replies {seq: 2 outcome: OUTCOME_GRANTED token: 1}") })
	})
}

func TestFlock_ReplyAfterTheEndOfItsCallIsIgnored(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		taken := later(func() error { _, err := s.ls.Flock(t.Context(), "f", 1, RangeWrite); return err })
		s.eventFor(s.ls.node.core.Numbers.Last, `kind: EVENT_KIND_DENIED reason: "DEADLOCK"`)
		s.accept("replies {seq: 2 outcome: OUTCOME_QUEUED}")
		wantErr(t, <-taken, ErrDeadlock)
	})
}

func TestDelegatedRange_WaitInDoubtEndsWithItsContext(t *testing.T) {
	withDelegatedFile(t, func(t *testing.T, s *script) {
		loseLocks(t, s.ls.node)
		_, err := s.ls.RangeLock(shortly(t, time.Millisecond), "f", Range{Owner: 2, Start: 5, End: 5, Kind: RangeRead})
		wantErr(t, err, ErrLost)
	})
}

func TestDelegatedRange_IsSplitOnlyWithinTheAllowance(t *testing.T) {
	withDelegatedFile(t, func(t *testing.T, s *script) {
		*field[int](s.ls.ranges, "delegations", "room") = 0
		wantEqual(t, "extended", Internal().Kernel(s.ls).RangeLockLocal("f", Range{Owner: 1, End: 9, Kind: RangeWrite}), true)
		wantEqual(t, "shortened", Internal().Kernel(s.ls).RangeUnlockLocal("f", Range{Owner: 1, Start: 9, End: 9}), true)
		wantEqual(t, "split", Internal().Kernel(s.ls).RangeUnlockLocal("f", Range{Owner: 1, Start: 5, End: 5}), false)
	})
}
