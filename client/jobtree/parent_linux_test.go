//go:build e2e

package jobtree

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func wantNoAdoption(t *testing.T, owner Process, uid int, why string) {
	t.Helper()
	if err := New(owner, uid).AdoptParent(); err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("got %v, want %q", err, why)
	}
}

func TestAdoptParent_OnlyOneThatTheOwnerCouldKill(t *testing.T) {
	startSleep(t, nil)
	owner := startSleep(t, nil)
	j := New(owner, os.Getuid())
	must(t, j.AdoptParent())
	if j.Root.PID != os.Getpid() || len(j.Strangers) == 0 {
		t.Errorf("%+v", j)
	}
	wantNoAdoption(t, owner, os.Getuid()+1, "another user")
	wantNoAdoption(t, Process{PID: owner.PID, Started: owner.Started + 1}, os.Getuid(), "has exited")
}

func TestAdoptParent_NotFromInsideAContainer(t *testing.T) {
	cmd := exec.Command("sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID}
	if err := cmd.Start(); err != nil {
		proctest.Missing(t, "user namespaces: %v", err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	owner, _ := readStat(cmd.Process.Pid)
	wantNoAdoption(t, owner.Process, 0, "PID namespace")
}
