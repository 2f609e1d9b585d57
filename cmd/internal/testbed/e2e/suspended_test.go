//go:build e2e

package e2e

import (
	"context"
	"os"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
)

// vmAgent reports a suspended machine as off. Its state is the file vm of the cluster's directory. While the file
// stuck exists, its on never returns, and the hypervisor answers nothing from then on.
const vmAgent = `#!/bin/sh
cd "${0%/*}/.." || exit 1
action=$(sed -n 's/^action=//p')
if [ "$action" = metadata ]; then
	echo '<resource-agent><actions><action name="off"/><action name="on"/><action name="status"/></actions></resource-agent>'
	exit
fi
[ ! -e stuck ] || [ ! -s stuck ] || exit 1
read -r vm <vm
case $action-$vm in
status-running) ;;
status-*) exit 2 ;;
off-running) echo stopped | tee -a history >vm ;;
on-*)
	[ ! -e stuck ] || { echo on >stuck; exec sleep 600; }
	echo running | tee -a history >vm ;;
esac
`

// resetAgent has only the action reboot, which always succeeds.
const resetAgent = `#!/bin/sh
case $(cat) in
*action=metadata*) echo '<resource-agent><actions><action name="reboot"/></actions></resource-agent>' ;;
*) echo reset >>"${0%/*}/../history" ;;
esac
`

// TestFence_SuspendedMachineAndLostMaster: the master is killed while it starts a suspended machine. That start may
// still come, so the next master does not fall back to a reset. It proves the fence when the hypervisor answers again.
func TestFence_SuspendedMachineAndLostMaster(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := newCluster(t, localcluster.Config{
		Nodes: []string{"fs01", "fs02"}, Settings: `fence_servers = "no" fence_retry_pause = 1 fence_retry_pause_max = 1`,
		Devices: `vm { agent = "fence_vm" proves = "hypervisor" never_migrated = "yes" } pill { agent = "fence_pill" }`,
		Methods: func(m string) string { return `stop { vm { plug = "` + m + `" } } reset { pill { } }` },
		Scripts: map[string]string{"fence_vm": vmAgent, "fence_pill": resetAgent},
	})
	write := func(name, text string) { c.Must(os.WriteFile(c.Path(name), []byte(text), 0o600)) }
	read := func(name string) string {
		text, _ := os.ReadFile(c.Path(name))
		return strings.Join(strings.Fields(string(text)), " ")
	}
	write("vm", "running\n")
	write("stuck", "")
	c.StartServers()
	holder := startApplication(c, "lock_holder", "fs01", "inode 7")
	c.WaitLog(holder, "held")
	waitTool(c, func(out string) bool { return strings.Contains(out, "vm/fs01") }, "fence", "rehearse", "fs01")

	holder.Signal(syscall.SIGKILL)
	write("vm", "suspended\n")
	proctest.Eventually(t, func() string {
		if read("stuck") == "" {
			return "the machine is not started"
		}
		return ""
	})
	c.Kill(c.Master())

	ctx, cancel := context.WithTimeout(t.Context(), 3*proctest.Deadline)
	defer cancel()
	c.Master()
	waiter, err := c.Login("fs02").Join(ctx, "farm7:data", client.JoinOptions{})
	c.Must(err)
	waitTool(c, func(out string) bool { return strings.Contains(out, "may be suspended") }, "fence", "show", "fs01")
	if got := read("history"); got != "" {
		t.Fatalf("while the hypervisor does not answer: %s", got)
	}

	c.Must(os.Remove(c.Path("stuck")))
	_, err = waiter.Lock(ctx, "inode 7", client.EX)
	c.Must(err)
	if got := read("history"); !strings.HasPrefix(got, "running stopped") || strings.Contains(got, "reset") {
		t.Errorf("before the grant: %s", got)
	}
	c.Must(waiter.Node().Logout(ctx))
}
