//go:build e2e

package client

import (
	"errors"
	"testing"

	"lock_gulmd/client/internal/locks"
)

func TestDoubt_UnlockIsReportedButOvertakesNoWeakening(t *testing.T) {
	for _, weakens := range []bool{false, true} {
		withScript(t, func(t *testing.T, s *script) {
			l := s.hold(EX)
			regain := loseLocks(t, s.ls.node)
			if !weakens {
				wantErr(t, l.StartUnlock(), nil)
				s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED}")
				wantEqual(t, "results in doubt", len(s.results), 1)
				return
			}
			wantErr(t, errors.Join(l.Weaken(PR, func() {}), l.StartUnlock()), nil)
			s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED} replies {seq: 4 outcome: OUTCOME_UNLOCKED}")
			wantOnlyAfter(t, s.results, regain)
		})
	}
}

func TestWeaken_IsReportedAfterClose(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		l, done := s.hold(EX), make(chan error, 1)
		loseLocks(t, s.ls.node)
		wantErr(t, l.Weaken(PR, func() { done <- nil }), nil)
		s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED}")
		wantOnlyAfter(t, done, func() { _ = s.ls.node.Close() })
	})
}

func TestOnBlocking_OfAnUnlockedLockDelaysNoResult(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		*field[func(*locks.Lock, locks.Mode)](s.ls.locks, "onBlocking") = func(*locks.Lock, locks.Mode) { t.Error("OnBlocking is called after the unlock") }
		l := s.hold(EX)
		regain := loseLocks(t, s.ls.node)
		s.accept("events {kind: EVENT_KIND_BLOCKING mode: MODE_EX}")
		wantErr(t, l.Unlock(), nil)
		_, err := s.ls.StartLock(t.Context(), "b", EX)
		wantErr(t, err, nil)
		s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED} replies {seq: 4 outcome: OUTCOME_GRANTED mode: MODE_EX token: 2}")
		wantOnlyAfter(t, s.results, regain)
	})
}

func TestOnBlocking_OfAClosedNodeDropsNoResult(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		*field[func(*locks.Lock, locks.Mode)](s.ls.locks, "onBlocking") = func(*locks.Lock, locks.Mode) { t.Error("OnBlocking is called after Close") }
		closed := make(chan struct{})
		wantErr(t, s.hold(EX).Weaken(PR, func() { <-closed }), nil)
		s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED}")
		s.accept("events {kind: EVENT_KIND_BLOCKING mode: MODE_EX}")
		_, err := s.ls.StartLock(t.Context(), "b", EX)
		wantErr(t, errors.Join(err, s.ls.node.Close()), nil)
		close(closed)
		wantErr(t, <-s.results, ErrClosed)
	})
}
