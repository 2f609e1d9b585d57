//go:build e2e

package runcmd

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
)

// TestMain makes the test binary a guard, or one that crashes at its start if its run directory has the file "crash".
func TestMain(m *testing.M) {
	if !slices.Contains(os.Args, "--"+Flag) {
		os.Exit(m.Run())
	}
	if _, err := os.Stat(pathOf(runDirFD) + "/crash"); err == nil {
		_, _ = os.Stdin.Read(make([]byte, 1<<16))
		os.Exit(2)
	}
	if Run() != nil {
		os.Exit(1)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newGuard returns one without a process, for a command that sleeps. Its run directory has only the kill mark.
func newGuard(t *testing.T) (*Guard, *exec.Cmd) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sleep", "1000")
	must(t, cmd.Start())
	self, err := jobtree.Self()
	must(t, err)
	g := &Guard{terms: Terms{Job: jobtree.New(self, os.Geteuid())}}
	g.terms.RunDir, g.terms.Login, g.terms.Descriptor = t.TempDir(), "01", "/01"
	g.terms.Lease, g.terms.Expiry, g.terms.Job.Only = time.Hour, time.Minute, true
	must(t, g.terms.Job.Started(cmd.Process.Pid))
	must(t, os.Mkdir(filepath.Join(g.terms.RunDir, proc.MarkDir), 0o700))
	must(t, proc.CreateMark(g.terms.RunDir, g.terms.Login, os.Getuid()))
	must(t, g.openMarks())
	g.runDir, err = os.Open(g.terms.RunDir)
	must(t, err)
	t.Cleanup(g.Stop)
	return g, cmd
}

func TestRevive_CountsOnlyAGuardThatIsReady(t *testing.T) {
	g, _ := newGuard(t)
	crash := g.terms.RunDir + "/crash"
	must(t, os.WriteFile(crash, nil, 0o600))
	if g.Revive() || g.Leave() || g.PID() != 0 {
		t.Error("a guard that has crashed counts")
	}
	must(t, os.Remove(crash))
	if !g.Revive() || g.PID() == 0 {
		t.Error("no new guard is started")
	}
}

func TestEnforce_WaitsForTheDaemonsSIGTERM(t *testing.T) {
	for silence, want := range map[time.Duration]bool{0: false, daemonPatience: true} {
		g, cmd := newGuard(t)
		w := &watch{Terms: g.terms, mark: g.mark, ownMark: g.ownMark, kill: time.Hour}
		w.proof.Silence(pathOf(runDirFD)) // the first reading may take long
		w.proven = time.Now().Add(-silence)
		if w.enforce(); g.Killed() != want {
			t.Errorf("%v after SIGTERM was due: signalled %v", silence, g.Killed())
		}
		_ = cmd.Process.Signal(syscall.SIGKILL)
		_ = cmd.Wait()
	}
}

// Without the mark, a job that the node daemon has killed could report success.
func TestStart_NeedsTheKillMark(t *testing.T) {
	g, _ := newGuard(t)
	terms := g.terms
	terms.Lease, terms.MaxTime = 0, time.Hour
	started, err := Start(terms, nil)
	must(t, err)
	started.Discard()

	proc.RemoveMark(terms.RunDir, terms.Login)
	if _, err := Start(terms, nil); !errors.Is(err, errNoMark) {
		t.Errorf("without the mark: %v", err)
	}
}

func TestSpare_GuardsOneJobAfterTheOther(t *testing.T) {
	g, _ := newGuard(t)
	must(t, g.fork(g.ownMark))
	for pid, round := g.PID(), 0; round < 3; round++ {
		if !g.employ() || g.ask(wordRest, startPatience) != nil || g.PID() != pid {
			t.Fatalf("round %d: the guard is %d, was %d", round, g.PID(), pid)
		}
	}
	if !g.isSpareFor(g.terms) {
		t.Error("it does not fit its own run directory")
	}
	other := g.terms
	if other.RunDir = t.TempDir(); g.isSpareFor(other) {
		t.Error("it fits another run directory")
	}
	if g.terms.Login = "02"; g.employ() {
		t.Error("it is ready without the kill mark of its job")
	}
}
