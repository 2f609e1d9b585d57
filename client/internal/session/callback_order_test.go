//go:build e2e

package session

import (
	"errors"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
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
		s.ls.onBlocking = func(*Lock, Mode) { t.Error("OnBlocking is called after the unlock") }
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
		s.ls.onBlocking = func(*Lock, Mode) { t.Error("OnBlocking is called after Close") }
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

func TestCallbackQueue_FailureOvertakesNoGrantInALaterDoubt(t *testing.T) {
	q, l := newCallbackQueue(), &Lock{claim: &claim{}}
	q.push(callback{lock: l})
	wantEqual(t, "in the first doubt", q.popInDoubt().lock, nil)
	wantEqual(t, "after it", q.pop().lock, l)
	q.push(callback{lock: l, result: &call{op: gulmv1.Op_OP_CONVERT}})
	q.push(callback{lock: l, result: &call{err: ErrTimedOut}})
	wantEqual(t, "in the second doubt", q.popInDoubt().lock, nil)
}

func TestCallbackQueue_RevokesOnlyGrantsOfTheEndedLocks(t *testing.T) {
	own, grant := &Lockspace{}, &call{op: gulmv1.Op_OP_LOCK}
	for _, x := range []struct {
		space  *Lockspace
		name   string
		result *call
		want   error
	}{
		{own, "a", grant, ErrUnlocked},
		{own, "b", grant, nil},
		{&Lockspace{}, "a", grant, nil},
		{own, "a", &call{op: gulmv1.Op_OP_LOCK, err: ErrDeadlock}, ErrDeadlock},
	} {
		q := newCallbackQueue()
		q.push(callback{lock: &Lock{claim: &claim{space: x.space, name: x.name}}, result: x.result})
		q.revoke(own, []byte("a"), ErrUnlocked)
		c := q.pop()
		wantErr(t, c.outcome(nil), x.want)
	}
}
