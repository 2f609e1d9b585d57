package runcmd

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/tool"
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
		cmd := Command(&tool.Env{Stdout: io.Discard, Stderr: io.Discard})
		if err := cmd.ParseFlags(strings.Fields(flags)); err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		err := cmd.RunE(cmd, []string{filepath.Join(t.TempDir(), "missing")})
		if status, ok := errors.AsType[*tool.StatusError](err); !ok || status.Status != want {
			t.Errorf("%s: %v, want the status %d", flags, err, want)
		}
	}
}

func TestCoprocess_RejectsWhatNeedsACommand(t *testing.T) {
	t.Setenv("GULM_SOCKET", filepath.Join(t.TempDir(), "node.sock"))
	for flags, want := range map[string]string{
		"": "needs --lock", "--lock a true": "takes no command", "--lock a -E 0": "-E 0", "--lock a --command-only": "--command-only",
		"--lock a --slots 0": "want 1 to 100",
	} {
		cmd := Command(&tool.Env{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard})
		if err := cmd.ParseFlags(strings.Fields("--coprocess " + flags)); err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		cmd.SetContext(t.Context())
		if err := cmd.RunE(cmd, cmd.Flags().Args()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", flags, err, want)
		}
	}
}

func TestCoprocess_BeginsOnlyForATrackedCaller(t *testing.T) {
	defer signal.Reset()
	for parent, want := range map[caller]error{-1: errCallerExited, caller(os.Getppid()): client.ErrInvalid} {
		var out strings.Builder
		if err := (&coprocess{caller: parent, out: &out}).begin(t.Context()); !errors.Is(err, want) || out.Len() > 0 {
			t.Errorf("caller %d: %v, %q", parent, err, &out)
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
