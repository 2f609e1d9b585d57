//go:build e2e

package noded

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/proctest"
)

// containerExample matches the settings and the command in the manual: the volume's source and target, the variable, and the entry point.
var containerExample = regexp.MustCompile("(?s)```\n(\\[\\[socket]].*?)```.*?docker run --rm -v /run/gulm/(\\S+):(\\S+):ro -e (\\S+) \\S+ \\\\\n(.*?)\n")

// enterContainer does what docker run does with that command. It hides the node's run directory, which is $1.
const enterContainer = `mount -t tmpfs none /run; mkdir -p "$3"; mount --bind -o ro "$1/$2" "$3"; mount -t tmpfs none "$1"
mount -t tmpfs none /usr/local/bin; printf '#!/bin/sh\necho started; while read -r line; do eval "$line"; done\n' >/usr/local/bin/report
chmod +x /usr/local/bin/report; shift 3; exec env "$@"`

func (f *farm) restartNode(name string) {
	f.procs[name].End(syscall.SIGKILL)
	f.startNode(name)
	f.awaitNode(name)
}

// startContainer starts the container of the manual on n1. Its job executes the lines of its input.
func (f *farm) startContainer() *command {
	f.t.Helper()
	namespaces := []string{"--pid", "--mount", "--net", "--ipc", "--uts", "--cgroup", "--fork", "--kill-child", "--mount-proc"}
	if out, err := exec.Command("unshare", append(namespaces, "true")...).CombinedOutput(); err != nil {
		proctest.Missing(f.t, "unshare, and namespaces (CAP_SYS_ADMIN): %v: %s", err, out)
	}
	page, err := os.ReadFile("../../../deploy/docs/jobs.md")
	f.Must(err)
	example := containerExample.FindStringSubmatch(string(page))
	if example == nil {
		f.t.Fatal("the manual has no example for a container")
	}
	f.Must(os.WriteFile(filepath.Join(f.ConfigDir(), SettingsFile), []byte(example[1]), 0o600))
	f.restartNode("n1")
	f.awaitLockspace("n1", "jobs")
	args := append(namespaces, "sh", "-ec", enterContainer, "container", f.runDir("n1"), example[2], example[3], example[4])
	c := f.start("container", nil, "unshare", append(args, strings.Fields(example[5])...)...)
	c.reads(f.t, "started")
	return c
}

func TestContainer_HasOnlyItsLockspaceAcrossARestart(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	c := f.startContainer()
	wantLine := func(line, want string) {
		t.Helper()
		c.say(t, line)
		if got, _ := c.reads(t, ""); got != want {
			t.Errorf("%s: got %q, want %q\n%s", line, got, want, c.Log)
		}
	}
	for range 2 {
		wantLine("find /run -type s", "/run/gulm/lockspace.sock")
		wantLine("gulm_tool run --lock inner -- true; echo $?", "0")
		wantLine("gulm_tool run --lockspace other --lock inner -- true; echo $?", "125")
		f.run("n2", "true", "--lock", "report", "--wait", "0").Exits(runcmd.ExitNotObtained)
		outside := "GULM_SOCKET=" + filepath.Join(f.runDir("n1"), socketName("jobs"))
		f.start("outside", []string{outside}, "gulm_tool", "run", "--lock", "inner", "true").Exits(0)

		f.restartNode("n1")
		f.awaitLockspace("n1", "jobs")
	}
	c.say(t, "exit 3")
	c.Exits(3)
	f.run("n2", "true", "--lock", "report").Exits(0)
	f.eventually("the files of the container's programs to be removed", func() bool {
		left, _ := filepath.Glob(filepath.Join(f.runDir("n1"), programs.LockspaceDir("jobs"), "*", "*"))
		return len(left) == 0
	})
}

func TestContainer_EndsBeforeItsLeaseWithoutTheDaemon(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 6")
	c := f.startContainer()
	c.say(t, "trap '' TERM; echo stubborn")
	c.reads(t, "stubborn")
	f.procs["n1"].End(syscall.SIGKILL)
	f.run("n2", "true", "--lock", "report").Exits(0)
	select {
	case <-c.Exited:
		if c.ProcessState.Success() {
			t.Errorf("the killed job reports success: %s", c.Log)
		}
	default:
		t.Error("the container runs after its lock has moved")
	}
}
