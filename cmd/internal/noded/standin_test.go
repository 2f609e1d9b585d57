//go:build e2e

package noded

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/internal/service"
)

func TestAwaitTurn_FailedCallIsNoTurn(t *testing.T) {
	for fails, want := range map[time.Duration]time.Duration{0: time.Minute, time.Second: time.Minute, time.Hour: shutdownTimeout} {
		synctest.Test(t, func(t *testing.T) {
			var loggedIn atomic.Bool
			loggedIn.Store(true)
			began := time.Now()
			awaitTurn(t.Context(), func(...string) (string, error) {
				if time.Since(began) < fails {
					return "", os.ErrDeadlineExceeded
				}
				if time.Since(began) < time.Minute {
					return "7 " + unit + " stop waiting", nil
				}
				return "7 " + unit + " stop running", nil
			}, &loggedIn)
			if got := time.Since(began); got != want {
				t.Errorf("systemctl fails for %v: turn after %v, want %v", fails, got, want)
			}
		})
	}
}

func TestAfterStop_AsksUntilItHasAnAnswer(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	t.Setenv(supervisorEnv, "")
	t.Setenv(service.ResultEnv, "signal")
	t.Setenv(service.NotifyEnv, filepath.Join(dir, "notify"))
	if afterStop() {
		t.Error("a stand-in without a shutdown")
	}
	const failsOnce = `#!/bin/sh
case "$*" in *is-system-running*) [ -e "$0.asked" ] || { : >"$0.asked"; exit 1; } ;; esac
echo stopping`
	if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(failsOnce), 0o700); err != nil {
		t.Fatal(err)
	}
	if !afterStop() {
		t.Error("no stand-in at a shutdown")
	}
	t.Setenv("PATH", t.TempDir())
	if !afterStop() {
		t.Error("systemd was asked again")
	}
}
