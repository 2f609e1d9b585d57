//go:build e2e

package member

import (
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/reason"
)

func TestWithdrawal_WhatEachLoginChanges(t *testing.T) {
	var r Registry
	const daemon, other = 1, 2
	type known struct {
		watchdog, otherWatchdog int64
		withdrawal              uint64
		keepsFeeding            bool
	}
	for i, step := range []struct {
		id       byte
		use      WatchdogUse
		watchdog int64
		want     known
	}{
		{daemon, WatchdogRaise, 1000, known{watchdog: 1000}},
		{daemon, WatchdogAlways, 2000, known{watchdog: 2000}},
		{other, WatchdogRaise, 3000, known{2000, 3000, 0, false}},
		{daemon, WatchdogPaused, 2000, known{0, 0, 4, true}},
		{daemon, WatchdogKeep, 0, known{0, 0, 4, true}},
		{other, WatchdogRaise, 3000, known{0, 3000, 4, true}},
		{daemon, WatchdogWithdrawn, 0, known{0, 0, 4, true}},
		{daemon, WatchdogRaise, 2000, known{0, 0, 4, false}},
	} {
		req := LoginRequest{Node: "a", BootID: "x", LoginID: LoginID{step.id}, WatchdogUse: step.use, Watchdog: names.DecodeWatchdog(step.watchdog)}
		if i == 1 {
			req.EndsWithdrawal = 9 // one that is lost, or has ended
		}
		if _, why := r.Login(req, uint64(i+1), 1, 0); why != reason.None {
			t.Fatalf("step %d: %v", i, why)
		}
		d, _ := r.Session(daemon)
		o, _ := r.Session(other)
		if got := (known{d.Watchdog.ResetMs, o.Watchdog.ResetMs, d.Withdrawal, d.KeepsFeeding}); got != step.want {
			t.Fatalf("step %d: %+v, want %+v", i, got, step.want)
		}
	}
}

func TestWithdrawal_EndOfThePauseEndsOnlyTheFeeding(t *testing.T) {
	p := everywhere()
	p.sessions[0].Withdrawal, p.sessions[0].KeepsFeeding = 9, true
	r := p.registry(t)
	r.ForgetFeeding()
	if s, _ := r.Session(1); s.KeepsFeeding || s.Withdrawal != 9 {
		t.Errorf("%+v", s)
	}
}

func TestWithdrawal_VoidsThePromiseOfALaterSession(t *testing.T) {
	if g := GuardOf([]*Session{{Withdrawal: 9}, {Watchdog: names.DecodeWatchdog(10_000)}}); g != (Guard{Withdrawn: true}) {
		t.Errorf("%+v", g)
	}
}
