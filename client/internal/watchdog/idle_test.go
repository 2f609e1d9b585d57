package watchdog

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"lock_gulmd/client/internal/checktest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestIdle_OnlyWhileNothingCanBeHeld(t *testing.T) {
	holds := false
	cfg := &Config{RunDir: t.TempDir(), Holds: func() bool { return holds }, Path: "fake"}
	open := func() *idleness {
		i, err := openIdleness(cfg)
		checktest.Err(t, err, nil)
		return i
	}
	i := open()
	wantIdle := func(when string, err error, want bool) {
		t.Helper()
		checktest.Err(t, err, nil)
		checktest.Equal(t, "idle "+when, i.holdsNothing(), want)
		checktest.Equal(t, "next process idle "+when, open().holdsNothing(), want)
	}
	wantIdle("before the confirmation", i.expect()(false, true), false)
	wantIdle("after the confirmation", i.expect()(true, true), true)
	holds = true
	wantIdle("with a lock", nil, false)
	holds = false
	overtaken := i.expect()
	wantIdle("with orphans", i.expect()(false, false), false)
	wantIdle("after an overtaken reply", overtaken(false, true), false)
	wantIdle("without orphans", i.expect()(false, true), true)
}

func TestIdle_NotAfterAStrongerPromise(t *testing.T) {
	n := promiser{&Guard{idle: &idleness{}}, &Session{Log: slog.New(slog.DiscardHandler)}}
	for _, idle := range []bool{false, true} {
		checktest.Equal(t, "asks for the idle mode", n.mayAskIdle(&gulmv1.KnownWatchdog{WatchdogMs: promiseOf(time.Second, idle).ms}), idle)
	}
}

func TestIdle_NotWithAFailedProbe(t *testing.T) {
	for _, err := range []error{nil, errors.New("no free memory")} {
		f := &feeder{node: &Session{Failure: func() error { return err }}, idle: &idleness{holds: func() bool { return false }, confirmed: true}}
		checktest.Equal(t, "idle", f.isIdle(), err == nil)
	}
}
