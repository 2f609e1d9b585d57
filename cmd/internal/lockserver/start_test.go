//go:build e2e

package lockserver

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/proctest"
)

func TestQuestions_RejectAnUnknownOption(t *testing.T) {
	m := newSerialFarm(t, localcluster.Config{}).Machine("lk1")
	for _, question := range []string{"--check", "--help", "--version"} {
		for args, want := range map[string]int{question + " --lenient": ExitOK, question + " --lenient --misspelled": ExitConfig} {
			if got := Main(m.ServerCommand(strings.Fields(args)...).Args[1:], io.Discard, io.Discard); got != want {
				t.Errorf("%s: exit status %d, want %d", args, got, want)
			}
		}
	}
}

func TestOptions_HaveTheEvidenceOfAnEarlierLog(t *testing.T) {
	m := newSerialFarm(t, localcluster.Config{TLS: true}).Machine("lk1")
	cmd, err := parse(m.ServerCommand().Args[1:])
	if err != nil {
		t.Fatal(err)
	}
	c, problems := configure(cmd)
	if c == nil {
		t.Fatal(problems)
	}
	d := &daemon{configuration: c, cmd: cmd, log: slog.New(slog.DiscardHandler)}
	opt := d.options()
	before := opt.Marked()
	if err := os.WriteFile(filepath.Join(d.dir, ccs.MarkFile), nil, 0o600); err != nil || before || !opt.Marked() {
		t.Errorf("marked without the file: %v, with it: %v (%v)", before, opt.Marked(), err)
	}
	if d.simulated = true; opt.Seen == nil || d.options().Seen != nil {
		t.Error("want the log position of a real machine, and only of that")
	}
	if d.options().Marked != nil {
		t.Error("a development cluster would wait for old nodes at its first start")
	}
}

func TestBridge_DoesNotServeWithoutLockspaces(t *testing.T) {
	if service.HasLockspaces() {
		proctest.Missing(t, "a kernel without lockspaces")
	}
	t.Setenv("RUNTIME_DIRECTORY", t.TempDir())
	for pid, want := range map[string]bool{"": true, "1": false} {
		t.Setenv("_GULM_BRIDGE_FOR", pid)
		if got := takeTurn(slog.New(slog.DiscardHandler)); got != want {
			t.Errorf("as the bridge for %q it serves: %v", pid, got)
		}
	}
}

func TestStop_IsFinalAfterAChangeOfTheSettings(t *testing.T) {
	h := newHeir(t)
	h.process.End(syscall.SIGKILL)
	h.good += "log_level = \"debug\"\n"
	h.repair()
	h.start()
	h.wantServing("changed settings", "")
	h.process.Signal(syscall.SIGTERM)
	h.process.Exits(ExitOK)
}
