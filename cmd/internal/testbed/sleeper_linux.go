package testbed

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/proctest"
)

// Sleeper is a real process that only waits for a signal.
type Sleeper struct {
	Cmd *exec.Cmd
	ID  proc.Process
}

// StartSleeper starts a sleeper that has these files open. It ends with the test.
func StartSleeper(t *testing.T, files ...*os.File) *Sleeper {
	t.Helper()
	s := &Sleeper{Cmd: exec.Command("sleep", "600")}
	s.Cmd.ExtraFiles, s.Cmd.SysProcAttr = files, &syscall.SysProcAttr{Setsid: true}
	err := s.Cmd.Start()
	if err == nil {
		t.Cleanup(func() { s.Fate() })
		s.ID, err = proc.Find(s.Cmd.Process.Pid, os.Getuid())
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Spared is the fate of a sleeper that nobody else has signalled.
const Spared = syscall.SIGVTALRM

// Fate ends the process, and returns the first signal that it got.
func (s *Sleeper) Fate() syscall.Signal {
	_ = s.Cmd.Process.Signal(Spared) // it may have ended
	_ = s.Cmd.Wait()
	return s.Cmd.ProcessState.Sys().(syscall.WaitStatus).Signal()
}

// AwaitKernel polls without the clock of a bubble.
func AwaitKernel(t *testing.T, what string, done func() bool) {
	t.Helper()
	pause := syscall.NsecToTimespec(time.Millisecond.Nanoseconds())
	for range proctest.Deadline / time.Millisecond {
		if done() {
			return
		}
		_ = syscall.Nanosleep(&pause, nil) // an interruption only shortens the patience
	}
	t.Fatalf("timed out waiting for %s", what)
}

// StartHolder starts a sleeper that has nothing of an application but its lock descriptor, which is the file at path.
func StartHolder(t *testing.T, path string) *Sleeper {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH); err != nil {
		t.Fatal(err)
	}
	return StartSleeper(t, f)
}

// WantFate ends the process, and checks the first signal that it got.
func (s *Sleeper) WantFate(t *testing.T, what string, want syscall.Signal) {
	t.Helper()
	if got := s.Fate(); got != want {
		t.Errorf("%s got signal %d, want %d (%d stands for none)", what, got, want, Spared)
	}
}
