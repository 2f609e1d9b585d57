package runcmd

import (
	"context"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The command is missing, so valid flags get as far as that, and no node daemon is asked.
func TestRun_ChecksItsLimitsFirst(t *testing.T) {
	for flags, want := range map[string]int{
		"--wait 1s --lockspace x --lease 1m --min-hold 1m --max-time 1h -E 255": ExitNotFound,
		"--slots 2 --announce db1": ExitNotFound,
		"--conflict-exit-code 0":   ExitNotFound,
		"--max-time -1s":           ExitFailed,
		"-E -1":                    ExitFailed,
		"-E 256":                   ExitFailed,
	} {
		args := append(strings.Fields(flags), filepath.Join(t.TempDir(), "missing"))
		if status := Main(args, io.Discard, io.Discard); status != want {
			t.Errorf("%s: the status is %d, want %d", flags, status, want)
		}
	}
}

func TestCoprocess_RejectsWhatNeedsACommand(t *testing.T) {
	t.Setenv("GULM_SOCKET", filepath.Join(t.TempDir(), "node.sock"))
	defer signal.Reset()
	for flags, want := range map[string]string{
		"": "needs --lock", "--lock a true": "takes no command", "--lock a -E 0": "-E 0", "--lock a --command-only": "--command-only",
		"--lock a --listen": "nor other flags", "-n": "--wait 0",
	} {
		var said strings.Builder
		if status := Main(strings.Fields("--coprocess "+flags), io.Discard, &said); status != ExitFailed || !strings.Contains(said.String(), want) {
			t.Errorf("%s: %d, %q, want %q", flags, status, &said, want)
		}
	}
}

func TestCoprocess_AnswersOnlyAfterTheGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		c := &coprocess{caller: caller(os.Getppid()), out: &out, granted: make(chan struct{})}
		go func() { _ = c.answerRequests(strings.NewReader("hello\n")) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.caller.awaitExit(ctx)
		if ctx.Err() == nil || out.Len() > 0 {
			t.Errorf("with a live caller and no lock: %v, %q", ctx.Err(), &out)
		}
		close(c.granted)
		synctest.Wait()
		if !strings.HasPrefix(out.String(), "error unknown request") {
			t.Error(&out)
		}
	})
}
