package client

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// wantSent compares the requests that are sent and not confirmed.
func (s *script) wantSent(want string) {
	s.t.Helper()
	synctest.Wait()
	var sent []string
	p := &s.ls.node.core.Pipe
	for _, r := range p.Pending()[:p.Numbered()-p.Confirmed()] {
		text := strings.TrimPrefix(r.Msg.GetOp().String(), "OP_")
		if mode := Mode(r.Msg.GetMode()); mode != NL {
			text += " " + mode.String()
		}
		switch flags := Flag(r.Msg.GetFlags()); {
		case flags&SpoilValue != 0:
			text += " spoils"
		case flags&Value != 0:
			text += " writes"
		}
		sent = append(sent, text)
	}
	wantEqual(s.t, "sent", strings.Join(sent, ", "), want)
}

func TestConvert_ModeIsWhatAllResultsCover(t *testing.T) {
	for _, x := range []struct {
		held  Mode
		flags Flag
		want  Mode
	}{{PR, 0, PR}, {PR, DemoteOnDeadlock, NL}, {PR, OrDeferred, CR}, {CW, OrShared, CR}} {
		withScript(t, func(t *testing.T, s *script) {
			l := s.hold(x.held)
			wantErr(t, l.StartConvert(t.Context(), EX, x.flags), nil)
			wantEqual(t, "mode", l.Mode(), x.want)
			wantErr(t, l.StartConvert(t.Context(), NL), ErrBusy)
		})
	}
}

func TestConvert_CancelTellsTheRemainingMode(t *testing.T) {
	for _, left := range []Mode{PR, NL} {
		withScript(t, func(t *testing.T, s *script) {
			l := s.hold(PR)
			wantErr(t, l.StartConvert(t.Context(), EX, DemoteOnDeadlock), nil)
			s.accept("replies {seq: 3 outcome: OUTCOME_QUEUED}")
			wantErr(t, l.Cancel(), nil)
			s.accept(fmt.Sprintf("replies {seq: 4 outcome: OUTCOME_CANCELLED mode: MODE_%v}", left))
			wantEqual(t, "mode", l.Mode(), left)
		})
	}
}

func TestConvert_EarlierGrantIsNoResult(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, s.hold(PR).StartConvert(t.Context(), EX), nil)
		s.accept(grantsEX)
		s.accept("replies {seq: 3 outcome: OUTCOME_QUEUED}")
		s.accept("events {kind: EVENT_KIND_GRANTED mode: MODE_EX token: 1}")
		wantOnlyAfter(t, s.results, func() { s.accept(grantsEX) })
	})
}

// After a loss of log entries the servers may have a writer's mode for it.
func TestReader_NeverWrites(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		l := s.hold(EX)
		wantErr(t, l.Weaken(PR, nil, Value), nil)
		wantErr(t, l.Weaken(EX, nil), ErrInvalid)
		wantErr(t, l.Weaken(CR, nil, Value), nil)
		wantErr(t, l.Unlock(Value), nil)
		s.wantSent("CONVERT PR writes, CONVERT CR, UNLOCK")
	})
}

func TestDenied_ConversionOfAnEarlierProcessKeepsItsLock(t *testing.T) {
	withScript(t, func(_ *testing.T, s *script) {
		s.accept(deniesPR)
		s.wantSent("")
		s.accept("events {kind: EVENT_KIND_DENIED}")
		s.wantSent("UNLOCK")
	})
}

func TestStream_GapIsNoAnswer(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, s.hold(EX).StartUnlock(), nil)
		wantErr(t, s.receive(`replies {seq: 3 reason: "OUT_OF_ORDER"}`), gulmerr.ErrOutOfOrder)
		wantOnlyAfter(t, s.results, func() { s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED}") })
	})
}

// The request may have adopted a lock of an earlier process, which a logout would release.
func TestLogout_WithKeepLocksWaitsForAWithdrawal(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		_, err := s.ls.Lock(shortly(t, time.Millisecond), "a", EX)
		wantErr(t, err, context.DeadlineExceeded)
		loseLocks(t, s.ls.node) // which ends any other wait
		s.ls.node.cfg.OnEnd = KeepLocks
		wantOnlyAfter(t, later(func() error { return s.ls.node.Logout(t.Context()) }), func() {
			s.accept("replies {seq: 2 outcome: OUTCOME_QUEUED} replies {seq: 3 outcome: OUTCOME_CANCELLED}")
		})
	})
}

// TestDeclinedGrant_LeavesAKeptLockToTheNode: the grant may be that of a lock which an earlier process has left, and whose work continues.
func TestDeclinedGrant_LeavesAKeptLockToTheNode(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		_, err := s.ls.StartLock(t.Context(), "a", EX, Internal().Number(ownNumber))
		wantErr(t, err, nil)
		n := s.ls.node
		s.attach("term: 2 applied: 2 seen_index: 1 ordered: true lost_tokens: 10", nil)
		s.accept("replies {seq: 2 outcome: OUTCOME_GRANTED mode: MODE_EX token: 10} index: 2")
		pending(t, s.results)
		if undo := n.core.Pipe.Pending()[0].Msg; undo.GetOp() != gulmv1.Op_OP_UNLOCK || Flag(undo.GetFlags()) != AdoptOrphan {
			t.Errorf("the grant is undone by %v", undo)
		}
		s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED} replies {seq: 4 outcome: OUTCOME_GRANTED mode: MODE_EX token: 11} index: 3")
		wantErr(t, <-s.results, nil)
	})
}

func TestUnlock_RejectionIsAnError(t *testing.T) {
	for reply, want := range map[string]error{"outcome: OUTCOME_UNLOCKED": nil, `reason: "NOT_HELD"`: ErrNotHeld} {
		withScript(t, func(t *testing.T, s *script) {
			wantErr(t, s.hold(EX).StartUnlock(), nil)
			s.accept("replies {seq: 3 " + reply + "}")
			wantErr(t, <-s.results, want)
		})
	}
}

// The reply to a cancel that came too late says only that nothing waits.
func TestCancel_LateReplyEndsNoCall(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		l := s.hold(PR)
		wantErr(t, l.StartConvert(t.Context(), EX), nil)
		s.accept("replies {seq: 3 outcome: OUTCOME_QUEUED}")
		wantErr(t, l.Cancel(), nil)
		s.accept("replies {seq: 4 outcome: OUTCOME_GRANTED mode: MODE_EX}")
		pending(t, s.results)
		s.accept(grantsEX)
		wantErr(t, <-s.results, nil)
	})
}
