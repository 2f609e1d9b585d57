//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
)

// slowAgent gives up before its machine has stopped. Like fence_aws, it has no answer while the machine is stopping.
const slowAgent = `#!/bin/sh
cd "${0%/*}/.." || exit 1
read -r vm <vm
case $(cat) in
*action=metadata*) echo '<resource-agent><actions><action name="on"/><action name="off"/><action name="status"/></actions></resource-agent>' ;;
*action=off*) echo off >>history; echo stopping >vm; exit 1 ;;
*action=on*) echo on >>history; echo running >vm ;;
*action=status*) case $vm in stopping) echo >>polls; exit 1 ;; stopped) exit 2 ;; esac ;;
esac
`

// TestFence_SlowStopAndLostMaster: the machine stops between two rounds, under another master than the one that has sent the off.
func TestFence_SlowStopAndLostMaster(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	for _, name := range []string{"methods", "fence_command"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stopSlowly(t, name == "fence_command")
		})
	}
}

func stopSlowly(t *testing.T, byCommand bool) {
	t.Helper()
	c := newCluster(t, localcluster.Config{
		Nodes: []string{"fs01", "fs02"}, Settings: `fence_servers = "no" fence_retry_pause = 1 fence_retry_pause_max = 1`,
		Devices: `vm { agent = "fence_vm" proves = "hypervisor" never_migrated = "yes" }`,
		Methods: func(m string) string { return `stop { vm { plug = "` + m + `" } }` },
		Scripts: map[string]string{"fence_vm": slowAgent},
	})
	if byCommand {
		c.Must(goBuild(root, c.Path("bin"), "./cmd/fence_node"))
		script := "#!/bin/sh\nexec " + c.Path("bin", "fence_node") + " --config " + c.ConfigDir() + ` "$1"` + "\n"
		c.Must(os.WriteFile(c.Path("bin", "site"), []byte(script), 0o700))
		c.Settings += ` fence_command = "` + c.Path("bin", "site") + `"`
		c.Devices = strings.Replace(c.Devices, "fence_vm", c.Path("bin", "fence_vm"), 1) // fence_node lacks the servers' agent_path
		c.Must(c.WriteConfig())
	}
	c.Must(os.WriteFile(c.Path("vm"), []byte("running\n"), 0o600))
	c.StartServers()
	holder := startApplication(c, "lock_holder", "fs01", "inode 7")
	c.WaitLog(holder, "held")

	holder.Signal(syscall.SIGKILL)
	proctest.Eventually(t, func() string {
		if _, err := os.Stat(c.Path("polls")); err != nil {
			return "no second round"
		}
		return ""
	})
	c.Kill(c.Master())
	c.Must(os.WriteFile(c.Path("vm"), []byte("stopped\n"), 0o600))

	ctx, cancel := context.WithTimeout(t.Context(), 3*proctest.Deadline)
	defer cancel()
	c.Master()
	waiter, err := c.Login("fs02").Join(ctx, "farm7:data", client.JoinOptions{})
	c.Must(err)
	_, err = waiter.Lock(ctx, "inode 7", client.EX)
	c.Must(err)
	proctest.Eventually(t, func() string {
		if history, _ := os.ReadFile(c.Path("history")); string(history) != "off\non\n" {
			return fmt.Sprintf("the machine was sent %q, want one off, and then one on", history)
		}
		return ""
	})
	c.Must(waiter.Node().Logout(ctx))
}
