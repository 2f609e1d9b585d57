package jobtree

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func wantNoParent(t *testing.T, owner Process, uid int, why string) {
	t.Helper()
	if _, err := ParentOf(owner, uid); err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("got %v, want %q", err, why)
	}
}

func TestParentOf_OnlyOneThatTheOwnerCouldKill(t *testing.T) {
	owner := startSleep(t)
	if parent, err := ParentOf(owner, os.Getuid()); err != nil || parent.PID != os.Getpid() {
		t.Errorf("%v, %v", parent, err)
	}
	wantNoParent(t, owner, os.Getuid()+1, "another user")
	wantNoParent(t, Process{PID: owner.PID, Started: owner.Started + 1}, os.Getuid(), "has exited")
}

func TestParentOf_NotFromInsideAContainer(t *testing.T) {
	cmd := exec.Command("sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID}
	if err := cmd.Start(); err != nil {
		proctest.Missing(t, "user namespaces: %v", err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	owner, _ := readStat(cmd.Process.Pid)
	wantNoParent(t, owner.Process, 0, "PID namespace")
}

func TestParentOf_NotInit(t *testing.T) {
	if os.Getpid() == 1 {
		must(t, syscall.Mount("proc", "/proc", "proc", 0, ""))
		wantNoParent(t, startSleep(t), 0, "is init")
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	if cmd.Process == nil || strings.Contains(string(out), syscall.EPERM.Error()) {
		proctest.Missing(t, "user namespaces: %v", err)
	}
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
