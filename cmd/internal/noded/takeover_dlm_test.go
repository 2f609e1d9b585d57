//go:build e2e

package noded

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// The next attempt opens the DLM again, and two controllers must not answer one kernel. The bubble fails the test if one is left.
func TestAttempt_LeavesNoDLMAfterAnError(t *testing.T) {
	withOrphanedDir(t, func(o orphanedDir) {
		missing := filepath.Join(o.dir, "missing.pem")
		s := &Settings{RunDir: o.dir, KernelDLM: true, TLSCert: missing, TLSKey: missing, TLSCA: missing}
		loggedIn, err := originWithoutFiles(o.t, o.dir).attempt(choice{reading: reading{Settings: s}}, nil, slowKillLog(0))
		if loggedIn || !errors.Is(err, fs.ErrNotExist) {
			o.t.Errorf("logged in: %v, with the error %v", loggedIn, err)
		}
	})
}

// Its heartbeats would keep the node from being fenced, while the other members wait for it. The test repeats itself with mounts
// of its own, in which the kernel seems to have a lockspace. TestRestart_GoesOnWithoutAnUnusedDLM has the other case.
func TestRestart_FailsWithoutADLMThatIsInUse(t *testing.T) {
	const inside, addLockspace = "_GULM_TEST_OWN_MOUNTS", "mount -t tmpfs none /sys/kernel && mkdir -p /sys/kernel/dlm/data"
	if os.Getenv(inside) != "" {
		withOrphanedDir(t, func(o orphanedDir) {
			o.put("", "kernel.json", "{")
			d, err := newDaemon(&Settings{RunDir: o.dir, KernelDLM: true, inherits: true}, linux{}, slowKillLog(0))
			if err == nil {
				d.programs.Close()
				o.t.Error("the daemon goes on without the DLM")
			}
		})
		return
	}

	withLockspace := func(command ...string) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-c", addLockspace + ` && exec "$@"`, "sh"}, command...)...)
		cmd.Env = append(os.Environ(), inside+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		}
		return cmd.CombinedOutput()
	}
	if out, err := withLockspace("true"); err != nil {
		proctest.Missing(t, "user namespaces in which %q succeeds: %v: %s", addLockspace, err, out)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if out, err := withLockspace(self, "-test.v", "-test.run=^"+t.Name()+"$"); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Errorf("%v:\n%s", err, out)
	}
}
