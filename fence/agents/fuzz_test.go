package agents

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// FuzzPidfile: no file names a group whose SIGKILL would hit all processes, or the agent. It only reads the file.
// The input also stands for the parameters of this agent and of fence_watchdog.
func FuzzPidfile(f *testing.F) {
	for _, text := range []string{"4000000 777\n", "1 5\n", "-1 5\n", "42"} {
		f.Add(text)
	}
	path := filepath.Join(proctest.MemoryDir(f), "n1.pid")
	f.Add("action=OFF\npower_timeout=1.5\ndelay=2\nfail_first=1\n")
	f.Add("armed_ms=30000\nexpiry=999999999\nwatchdog-timeout=60\nhardware_timeout=0\nmargin=0.5\n")
	f.Add("# comment\naction=off\n power-timeout=1.5\n")
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		checkAgentInput(t, text)
		checkParameters(t, text)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		found, err := readPidfile(path)
		if err != nil {
			if !strings.Contains(err.Error(), path) {
				t.Errorf("%q does not name the file", err)
			}
			return
		}
		if found.pid <= 1 || found.pid == syscall.Getpgrp() || !strings.Contains(text, fmt.Sprint(found.pid)) {
			t.Errorf("it is accepted as %+v", found)
		}
	})
}

// checkParameters requires that no time is negative, and that no parameter makes fence_watchdog wait less than the node has reported.
func checkParameters(t *testing.T, text string) {
	if in, err := readProcessInput(strings.NewReader(text)); err == nil && min(in.delay, in.powerTimeout) < 0 {
		t.Errorf("it is accepted as %+v", in)
	}
	text = text[:min(len(text), 32<<10)] // an agent ignores the end of a long input, and would then wait
	var out strings.Builder
	if Watchdog(t.Context(), strings.NewReader("armed_ms=7000\n"+text+"\naction=monitor\n"), &out, io.Discard, nil) != ExitOK {
		return
	}
	total, _, _ := strings.Cut(strings.TrimPrefix(out.String(), "a fence by watchdog takes "), " ")
	if wait, err := time.ParseDuration(total); err != nil || wait < 7*time.Second {
		t.Errorf("fence_watchdog says %q", out.String())
	}
}

func checkAgentInput(t *testing.T, text string) {
	_ = ReadInput(strings.NewReader(text), func(key, value string) error {
		if strings.ContainsAny(key, "=-\n") || strings.HasPrefix(key, "#") || !strings.Contains(text, "="+value) {
			t.Errorf("it sets %q to %q", key, value)
		}
		return nil
	})
}
