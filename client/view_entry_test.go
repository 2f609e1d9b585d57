//go:build e2e

package client

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
)

func (s *script) enterViews(ctx context.Context) <-chan error {
	return later(func() error { return Internal().Kernel(s.ls).EnterViews(ctx, func(machine.View) {}) })
}

func TestEnterViews_OnceButAgainAfterAFailure(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, <-s.enterViews(shortly(t, time.Millisecond)), context.DeadlineExceeded)
		s.accept(`replies {seq: 2 outcome: OUTCOME_REFUSED reason: "IN_USE"}`)
		rejected := s.enterViews(t.Context())
		s.accept(`replies {seq: 3 outcome: OUTCOME_REFUSED reason: "NO_PROOF"}`)
		wantErr(t, <-rejected, gulmerr.ErrNoProof)
		wantOnlyAfter(t, s.enterViews(t.Context()), func() { s.accept("replies {seq: 4 outcome: OUTCOME_NOTED}") })
		wantErr(t, <-s.enterViews(t.Context()), ErrInUse)
		wantErr(t, s.ls.node.Err(), nil)
	})
}

func TestEnterViews_LateFailureEndsNoLaterMembership(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		first := s.enterViews(shortly(t, time.Millisecond))
		s.ls.node.core.Mu.Lock()
		fieldOf(s.ls.views, "membership").SetZero() // as a rejection does, before its caller wakes up
		s.ls.node.core.Mu.Unlock()
		second := s.enterViews(t.Context())
		wantErr(t, <-first, context.DeadlineExceeded)
		wantOnlyAfter(t, second, func() { s.accept("replies {seq: 2 outcome: OUTCOME_NOTED} replies {seq: 3 outcome: OUTCOME_NOTED}") })
		later(func() error { return Internal().Kernel(s.ls).RenewViews(t.Context()) })
		s.wantSent("ENTER_VIEW")
	})
}

func TestViews_NoEntryAfterALeaveHasBegun(t *testing.T) {
	member := func(test func(t *testing.T, s *script)) {
		withScript(t, func(t *testing.T, s *script) {
			wantOnlyAfter(t, s.enterViews(t.Context()), func() { s.accept("replies {seq: 2 outcome: OUTCOME_NOTED}") })
			test(t, s)
		})
	}
	member(func(t *testing.T, s *script) {
		later(func() error { return Internal().Kernel(s.ls).LeaveViews(t.Context(), false) })
		wantErr(t, Internal().Kernel(s.ls).RenewViews(shortly(t, time.Millisecond)), ErrNoLockspace)
	})
	member(func(t *testing.T, s *script) { // that of the former process
		renewed := later(func() error { return Internal().Kernel(s.ls).RenewViews(t.Context()) })
		s.accept(`replies {seq: 3 outcome: OUTCOME_REFUSED reason: "IN_USE"}`)
		wantErr(t, <-renewed, ErrNoLockspace)
	})
	member(func(t *testing.T, s *script) {
		later(func() error { return s.ls.Leave(t.Context()) })
		s.resume(2)
		s.wantSent("LEAVE")
	})
}

// The mount is granted, and the locks are lost before its caller wakes up.
func TestMount_GivenUpInDoubtEndsAfterItsReplay(t *testing.T) {
	for _, want := range []string{"UNMOUNT", "WITHDRAW"} {
		withScript(t, func(t *testing.T, s *script) {
			replayed := make(chan error)
			m, err := s.ls.startMount(t.Context(), MountOptions{Journals: 2, OnRecover: func(context.Context, Recovery) error { return <-replayed }})
			wantErr(t, err, nil)
			s.accept("replies {seq: 2 outcome: OUTCOME_MOUNTED}")
			s.accept(recoversJournal)
			loseLocks(t, s.ls.node)
			mounted := later(func() error { return m.awaitValid(shortly(t, time.Millisecond)) })
			if want == "WITHDRAW" {
				later(func() error { return m.Withdraw(t.Context()) })
			} else {
				time.Sleep(time.Millisecond)
			}
			s.wantSent("")
			close(replayed)
			s.wantSent(want)
			s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED}")
			wantErr(t, <-mounted, ErrLost)
			s.wantSent("")
		})
	}
}
