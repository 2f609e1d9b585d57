package client

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestIdle_OnlyWhileNothingCanBeHeld(t *testing.T) {
	holds := false
	cfg := &Config{RunDir: t.TempDir(), Holds: func() bool { return holds }, Watchdog: Watchdog{Path: "fake"}}
	daemonIn(t, cfg.RunDir, false)
	open := func() *idleness {
		i, err := openIdleness(cfg)
		wantErr(t, err, nil)
		return i
	}
	i := open()
	wantIdle := func(when string, err error, want bool) {
		t.Helper()
		wantErr(t, err, nil)
		wantEqual(t, "idle "+when, i.holdsNothing(), want)
		wantEqual(t, "next process idle "+when, open().holdsNothing(), want)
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
	wantErr(t, os.Truncate(filepath.Join(cfg.RunDir, proofFile), pairBytes), nil)
	wantEqual(t, "idle after release 0.1.0", open().holdsNothing(), false)
}

func TestIdle_NotAfterAStrongerPromise(t *testing.T) {
	n := &Node{cfg: Config{idle: &idleness{}}, log: slog.New(slog.DiscardHandler)}
	for _, idle := range []bool{false, true} {
		wantEqual(t, "asks for the idle mode", n.mayAskIdle(&gulmv1.KnownWatchdog{WatchdogMs: promiseOf(time.Second, idle).ms}), idle)
	}
}

func TestIdle_NotWithAFailedProbe(t *testing.T) {
	for _, err := range []error{nil, errHangs} {
		f := &feeder{node: &Node{health: &health{stoppedBy: err}}, idle: &idleness{holds: func() bool { return false }, confirmed: true}}
		wantEqual(t, "idle", f.isIdle(), err == nil)
	}
}
