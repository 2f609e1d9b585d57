//go:build e2e

package soak

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
)

func TestCheckFence(t *testing.T) {
	bootedAgo := func(up time.Duration) func(*machine) {
		return func(m *machine) {
			_ = m.crash(false) // it is down already
			m.booted = time.Now().Add(-up)
		}
	}
	for name, test := range map[string]struct {
		layout  string
		fault   func(*machine)
		logLoss bool
		want    string
	}{
		"server of a node":   {"combined", (*machine).excuseServer, false, "without a fault of its own"},
		"dedicated server":   {"dedicated", (*machine).excuseServer, false, ""},
		"possible log loss":  {"combined", func(*machine) {}, true, ""},
		"time to return":     {"combined", func(m *machine) { m.awaited, m.excused = true, true }, true, "within its time to return"},
		"just booted":        {"combined", bootedAgo(loginTime), false, ""},
		"booted long ago":    {"combined", bootedAgo(time.Minute), false, "after it had booted"},
		"fault after a boot": {"combined", func(m *machine) { bootedAgo(time.Minute)(m); m.excuse(true) }, false, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &machine{Machine: &localcluster.Machine{Name: "lk1"}, s: &soak{options: options{layout: layouts[test.layout]}}}
			test.fault(m)
			wantError(t, name, m.checkFence(test.logLoss), test.want)
		})
	}
}

func TestRestartSec(t *testing.T) {
	for unit, want := range map[string]time.Duration{
		"# RestartSec=5\n":                   100 * time.Millisecond,
		"RestartSec=0.5\n":                   500 * time.Millisecond,
		"RestartSec=5\nRestartSec = 250ms\n": 250 * time.Millisecond,
	} {
		if got, err := restartSec(unit); got != want || err != nil {
			t.Errorf("%q: got %v, %v", unit, got, err)
		}
	}
	_, err := restartSec("RestartSec=soon")
	wantError(t, "no time", err, "soon")
}

func TestLogPipe_BlocksTheWriterAndLosesNoLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	p, err := newLogPipe(path)
	if err != nil {
		t.Fatal(err)
	}
	fd := int(p.w.Fd())
	for range 2 {
		wantError(t, "block", errors.Join(p.block(), syscall.SetNonblock(fd, true)), "")
		if _, err := syscall.Write(fd, []byte("x")); !errors.Is(err, syscall.EAGAIN) {
			t.Errorf("a write to the blocked log: %v", err)
		}
		wantError(t, "resume", errors.Join(syscall.SetNonblock(fd, false), p.resume()), "")
		_, err := p.w.WriteString("line\n")
		wantError(t, "write", err, "")
	}
	wantError(t, "close", p.close(), "")
	if text, err := os.ReadFile(path); string(text) != "line\nline\n" {
		t.Errorf("the log has %q, %v", text, err)
	}
}

func TestMergeLogs(t *testing.T) {
	lines := mergeLogs(map[string]string{"a": "time=2 z\npanic\n", "b": "time=1 first\ntime=3 last"})
	if got := strings.Join(strings.Fields(strings.Join(lines, "")), " "); got != "1 b | first 2 a | z 2 a | panic 3 b | last" {
		t.Error(got)
	}
}

func TestViolated_KeepGoingRecordsAndContinues(t *testing.T) {
	s, ctx := newIdleSoak(t)
	s.keepGoing = true
	s.beginIncident("kill-server")
	s.violated(checkLosses(""))
	wantError(t, "no loss", errors.Join(s.incident.violations...), "")
	s.violated(checkLosses("lk1-app.1\n"))
	wantError(t, "a loss", errors.Join(s.incident.violations...), "kill-server: applications were cancelled")
	wantError(t, "the run", ctx.Err(), "")
}
