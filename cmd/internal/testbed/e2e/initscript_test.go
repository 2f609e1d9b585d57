//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/text"
)

// The Go runtime ends on SIGABRT as after a panic.
func TestInitScript_RestartsADaemonAfterAPanic(t *testing.T) {
	proctest.Long(t)
	c := newCluster(t, localcluster.Config{Servers: []string{"lk1"}, Nodes: []string{"n1"}})
	script, err := os.ReadFile(filepath.Join(root, "deploy/package/init.d/lock_gulmd"))
	c.Must(err)
	keep := func(name string, daemon *exec.Cmd) int {
		dir, line := t.TempDir(), "#!/bin/sh\nunset GOTRACEBACK\nexec "+text.ShellWord(daemon.Path)
		for _, arg := range daemon.Args[1:] {
			line += " " + text.ShellWord(arg)
		}
		c.Must(os.WriteFile(filepath.Join(dir, name), []byte(line), 0o700))
		cmd := exec.Command("sh", "-c", strings.NewReplacer("lock_gulmd", name, "/usr/sbin", dir).Replace(string(script)), "init", "keep")
		cmd.Env, cmd.SysProcAttr = daemon.Env, &syscall.SysProcAttr{Setpgid: true}
		keeper := proctest.Start(t, cmd).Process.Pid
		t.Cleanup(func() { _ = syscall.Kill(-keeper, syscall.SIGKILL) }) // the daemon would outlive the script
		return keeper
	}
	keepers := []int{keep("lock_gulmd", c.Machine("lk1").ServerCommand()), keep("gulm_noded", c.Machine("n1").NodeCommand())}
	c.Must(c.Machine("n1").WaitNode(t.Context()))
	for _, keeper := range keepers {
		daemon, err := jobtree.Children(keeper)
		if err != nil || len(daemon) != 1 {
			t.Fatalf("children of the script: %v, %v", daemon, err)
		}
		c.Must(syscall.Kill(daemon[0], syscall.SIGABRT))
		proctest.Eventually(t, func() string {
			if syscall.Kill(daemon[0], 0) == nil {
				return "the daemon still runs"
			}
			return ""
		})
		proctest.Start(t, c.Machine("n1").Command(binary(t, "gulm_tool"), "run", "--wait", "1m", "--", "true")).Exits(0)
	}
}
