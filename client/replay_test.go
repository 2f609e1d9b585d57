package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
)

const recoversJournal = "journals {kind: JOURNAL_EVENT_KIND_RECOVER lockspace: 1 jid: 1}"

// replayer is a mount whose replays end when the test says so.
type replayer struct {
	*Mount
	began chan context.Context
	end   chan error
}

// mount mounts with request 2.
func (s *script) mount() *replayer {
	s.t.Helper()
	r := &replayer{began: make(chan context.Context, 4), end: make(chan error)}
	s.t.Cleanup(func() { close(r.end) })
	mounted := later(func() (err error) {
		r.Mount, err = s.ls.Mount(s.t.Context(), MountOptions{Journals: 2, OnRecover: func(ctx context.Context, _ Recovery) error {
			r.began <- ctx
			return <-r.end
		}})
		return err
	})
	s.accept("journals {kind: JOURNAL_EVENT_KIND_MOUNTED lockspace: 1}") // of an earlier mount
	wantOnlyAfter(s.t, mounted, func() { s.accept("replies {seq: 2 outcome: OUTCOME_MOUNTED}") })
	return r
}

func TestReplay_OnceAndOnlyOfItsLockspace(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		r := s.mount()
		s.accept("journals {kind: JOURNAL_EVENT_KIND_RECOVER lockspace: 2 jid: 1}")
		pending(t, r.began)
		s.accept(recoversJournal + recoversJournal)
		wantEqual(t, "replays", len(r.began), 1)
		r.end <- ErrLater
		s.wantSent("")
	})
}

func TestReplay_NotWhileLost(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		r := s.mount()
		s.accept(recoversJournal)
		ctx, regain := <-r.began, loseLocks(t, s.ls.node)
		synctest.Wait()
		wantErr(t, context.Cause(ctx), ErrLost)
		r.end <- ErrLost
		pending(t, r.began)
		s.wantSent("")
		regain()
		r.end <- nil
		s.wantSent("RECOVERED")
	})
}

func TestReplay_EndsBeforeTheMount(t *testing.T) {
	for request, leave := range map[string]func(*Mount, context.Context) error{"UNMOUNT": (*Mount).Unmount, "WITHDRAW": (*Mount).Withdraw} {
		withScript(t, func(t *testing.T, s *script) {
			r := s.mount()
			s.accept(recoversJournal)
			later(func() error { return leave(r.Mount, t.Context()) })
			s.wantSent("")
			r.end <- nil
			s.wantSent(request)
		})
	}
}

// TestReplay_MountEndsAfterTheCallerGaveUp: a mount that replays no more would keep the journals that it is given.
func TestReplay_MountEndsAfterTheCallerGaveUp(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for request, leave := range map[string]func(*Mount, context.Context) error{"UNMOUNT": (*Mount).Unmount, "WITHDRAW": (*Mount).Withdraw} {
		withScript(t, func(t *testing.T, s *script) {
			wantErr(t, leave(s.mount().Mount, ended), context.Canceled)
			s.wantSent(request)
		})
		withScript(t, func(t *testing.T, s *script) {
			r := s.mount()
			s.accept(recoversJournal)
			wantErr(t, leave(r.Mount, ended), context.Canceled)
			s.wantSent("")
			r.end <- nil
			s.wantSent(request)
		})
	}
}

// TestReplay_UnmountDoesNotOvertakeAWithdrawal: the journal would count as clean.
func TestReplay_UnmountDoesNotOvertakeAWithdrawal(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	withScript(t, func(t *testing.T, s *script) {
		r := s.mount()
		s.accept(recoversJournal)
		wantErr(t, r.Withdraw(ended), context.Canceled)
		unmounted := later(func() error { return r.Unmount(t.Context()) })
		s.wantSent("")
		r.end <- nil
		s.wantSent("WITHDRAW")
		wantErr(t, <-unmounted, ErrNotMounted)
	})
}

// TestReplay_WithdrawalDoesNotFollowAnUnmount: the servers would refuse it, and keep locks that no caller can release any more.
func TestReplay_WithdrawalDoesNotFollowAnUnmount(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	withScript(t, func(t *testing.T, s *script) {
		r := s.mount()
		wantErr(t, r.Unmount(ended), context.Canceled)
		wantErr(t, r.Withdraw(ended), ErrNotMounted)
		s.wantSent("UNMOUNT")
	})
}

// TestReplay_UnlockDoesNotOvertakeAWithdrawal: another node would get the lock before the journal is replayed.
func TestReplay_UnlockDoesNotOvertakeAWithdrawal(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	withScript(t, func(t *testing.T, s *script) {
		r := s.mount()
		l, err := s.ls.StartLock(t.Context(), "a", EX, Internal().Number(ownNumber))
		wantErr(t, err, nil)
		s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED mode: MODE_EX token: 1} index: 3")
		wantErr(t, <-s.results, nil)
		s.accept(recoversJournal)

		wantErr(t, r.Withdraw(ended), context.Canceled)
		if l.Valid() == nil {
			t.Error("the lock is still valid")
		}
		_ = l.Unlock()
		s.wantSent("")
		r.end <- nil
		s.wantSent("WITHDRAW")
	})
}

func TestReplay_NoRangeIsGrantedDuringAWithdrawal(t *testing.T) {
	for withdraws, want := range map[bool]error{false: nil, true: ErrNoLockspace} {
		withScript(t, func(t *testing.T, s *script) {
			r := s.mount()
			locked := s.tryRange(Range{Owner: 1, Kind: RangeRead})
			s.wantSent("RANGE_LOCK PR")
			if withdraws {
				wantErr(t, r.Withdraw(shortly(t, time.Millisecond)), context.DeadlineExceeded)
			}
			s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED token: 1}")
			wantErr(t, <-locked, want)
		})
	}
}

// TestReplay_NoRangeIsReturnedAfterAWithdrawal: a grant waits for as long as the node's locks are in doubt.
func TestReplay_NoRangeIsReturnedAfterAWithdrawal(t *testing.T) {
	for withdraws, want := range map[bool]error{false: nil, true: ErrNoLockspace} {
		withScript(t, func(t *testing.T, s *script) {
			r := s.mount()
			locked := s.tryRange(Range{Owner: 1, Kind: RangeRead})
			s.wantSent("RANGE_LOCK PR")
			regain := loseLocks(t, s.ls.node)
			s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED token: 1}")
			if withdraws {
				withdrawn := later(func() error { return r.Withdraw(t.Context()) })
				s.wantSent("WITHDRAW")
				s.accept("replies {seq: 4 outcome: OUTCOME_NOTED}")
				wantErr(t, <-withdrawn, nil)
			}
			regain()
			wantErr(t, <-locked, want)
		})
	}
}

// TestReplay_RepeatedWithdrawalFindsNoMount: its first request has ended the lockspace, but callers test for ErrNotMounted.
func TestReplay_RepeatedWithdrawalFindsNoMount(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		r := s.mount()
		wantErr(t, r.Withdraw(shortly(t, time.Millisecond)), context.DeadlineExceeded)
		again := later(func() error { return r.Withdraw(t.Context()) })
		s.wantSent("WITHDRAW, WITHDRAW")
		s.accept(`replies {seq: 3 outcome: OUTCOME_NOTED} replies {seq: 4 reason: "NO_LOCKSPACE"}`)
		wantErr(t, <-again, ErrNotMounted)
	})
}

// TestReplay_AgainIfItNoticesTheLossFirst: it returns before its context has ended. A reported failure would be final for this session.
func TestReplay_AgainIfItNoticesTheLossFirst(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		r := s.mount()
		live := s.ls.node.core.Live
		r.opts.OnRecover = func(context.Context, Recovery) error {
			r.opts.OnRecover = func(context.Context, Recovery) error { return nil }
			live.AddSuspend(time.Hour)
			return s.ls.node.Valid()
		}
		s.accept(recoversJournal)
		s.wantSent("")
		live.Acknowledge(live.NextBeat())
		s.wantSent("RECOVERED")
	})
}

func TestReplay_EndsBeforeTheLogout(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		r := s.mount()
		s.accept(recoversJournal)
		wantOnlyAfter(t, later(func() error { return s.ls.node.Logout(t.Context()) }), func() { r.end <- nil })
	})
}

func TestViews_LeaveWaitsForItsOwnLockspace(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		entered := later(func() error { return Internal().Kernel(s.ls).EnterViews(t.Context(), func(machine.View) {}) })
		wantOnlyAfter(t, entered, func() { s.accept("replies {seq: 2 outcome: OUTCOME_NOTED}") })
		left := later(func() error { return Internal().Kernel(s.ls).LeaveViews(t.Context(), false) })
		s.accept("replies {seq: 3 outcome: OUTCOME_NOTED number: 1} views {lockspace: 2 phase: VIEW_PHASE_LEFT}")
		wantOnlyAfter(t, left, func() { s.accept("views {lockspace: 1 phase: VIEW_PHASE_LEFT}") })
	})
}

func TestViews_AskedAgainOnlyWhileUnknown(t *testing.T) {
	const noted = "replies {seq: 2 outcome: OUTCOME_NOTED} "
	for _, x := range []struct {
		name, answer string
		leaves       bool
		want         string
	}{
		{"lost after the reply", noted, false, "ENTER_VIEW"},
		{"told", noted + "views {lockspace: 1 number: 1 phase: VIEW_PHASE_READY}", false, ""},
		{"rejected", `replies {seq: 2 outcome: OUTCOME_REFUSED reason: "IN_USE"}`, false, ""},
		{"leaving", noted, true, "LEAVE_VIEW"},
	} {
		t.Run(x.name, func(t *testing.T) {
			withScript(t, func(t *testing.T, s *script) {
				later(func() error { return Internal().Kernel(s.ls).EnterViews(t.Context(), func(machine.View) {}) })
				s.accept(x.answer)
				if x.leaves {
					later(func() error { return Internal().Kernel(s.ls).LeaveViews(t.Context(), false) })
				}
				s.resume(2)
				s.wantSent(x.want)
			})
		})
	}
}

func TestViews_LeaveOfFormerProcessEnds(t *testing.T) {
	const noted, left = "replies {seq: 2 outcome: OUTCOME_NOTED}", "views {lockspace: 1 phase: VIEW_PHASE_LEFT}"
	enter := func(s *script) <-chan machine.View {
		views := make(chan machine.View, 1)
		later(func() error {
			return Internal().Kernel(s.ls).EnterViews(s.t.Context(), func(v machine.View) { views <- v })
		})
		return views
	}
	withScript(t, func(t *testing.T, s *script) { // before this one enters, which is a new member then
		views := enter(s)
		s.accept(left)
		s.accept(noted)
		pending(t, views)
		later(func() error { return Internal().Kernel(s.ls).RenewViews(t.Context()) })
		s.wantSent("ENTER_VIEW")
	})
	withScript(t, func(t *testing.T, s *script) { // afterwards
		views := enter(s)
		s.accept(noted)
		s.accept(left)
		wantEqual(t, "phase", (<-views).Phase, machine.ViewLeft)
		wantErr(t, Internal().Kernel(s.ls).RenewViews(t.Context()), ErrNoLockspace)
		s.wantSent("")
	})
	withScript(t, func(t *testing.T, s *script) { // between two streams, and it was a withdrawal
		views := enter(s)
		s.accept(noted)
		s.resume(2)
		s.accept(`replies {seq: 3 outcome: OUTCOME_REFUSED reason: "IN_USE"}`)
		wantEqual(t, "phases", len(views), 1)
		wantEqual(t, "phase", (<-views).Phase, machine.ViewLeft)
	})
}
