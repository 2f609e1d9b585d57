//go:build e2e

package e2e

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestUpgrade_jobs: while servers, daemons and tools of two versions are mixed, jobs of the release exclude new ones. They outlast
// an upgrade and a rollback of their daemon, and end-job ends one under either daemon.
func TestUpgrade_jobs(t *testing.T) {
	proctest.Long(t)
	f := newUpgraded(t, "fs01", "fs02")
	for _, name := range f.Servers {
		f.launch(name, f.older)
	}
	f.Master()
	daemon, released, releasedTool := f.StartNode("fs01"), f.Binaries["gulm_noded"], f.Binaries["gulm_tool"]
	old := map[string]*proctest.Command{
		"--lock plain": startJob(f.Cluster, "fs01", "--lock plain", "exec sleep 1000"),
		"--lock leased --lockspace leased --lease 5m": startJob(f.Cluster, "fs01", "--lock leased --lockspace leased --lease 5m", "exec sleep 1000"),
		"--lock second":           startJob(f.Cluster, "fs01", "--lock second", "exec sleep 1000"),
		"--lock db --announce x":  startJob(f.Cluster, "fs01", "--lock db --announce old", "exec sleep 1000"),
		"--lock uplink --slots 2": startJob(f.Cluster, "fs01", "--lock uplink --slots 2", "exec sleep 1000"),
	}
	startJob(f.Cluster, "fs01", "--lock uplink --slots 2", "exec sleep 1000")

	for _, name := range []string{"gulm_noded", "gulm_tool"} {
		f.Binaries[name] = binary(t, name)
	}
	f.StartNode("fs02")
	wantExcluded := func() {
		t.Helper()
		for flags := range old {
			proctest.Start(t, f.Machine("fs02").Command("gulm_tool", strings.Fields("run --wait 0 "+flags+" -- true")...)).Exits(124)
		}
		startJob(f.Cluster, "fs02", "--lock uplink --slots 3", "test $GULM_SLOT = 3").Exits(0)
	}
	wantExcluded()

	// One server of the release keeps the level. It is restarted until another one is the master.
	f.install("lk1", f.newer)
	f.install("lk2", f.newer)
	for f.Master() == "lk3" {
		f.install("lk3", f.older)
	}
	wantExcluded()
	endJob := func(lock string) {
		t.Helper()
		proctest.Start(t, exec.CommandContext(t.Context(), f.Binary("gulm_tool"), append(f.ToolArgs(), "end-job", lock)...)).Exits(0)
		<-old["--lock "+lock].Exited
		delete(old, "--lock "+lock)
		startJob(f.Cluster, "fs02", "--lock "+lock+" --wait 0", "true").Exits(0)
		if events := waitTool(f.Cluster, nil, "events"); strings.Count(events, `job "`+lock+`" in lockspace jobs ended on node fs01: ordered by `) != 1 {
			t.Errorf("want one event of the order for %s:\n%s", lock, events)
		}
	}
	replaceDaemon := func(program string) {
		t.Helper()
		daemon.End(syscall.SIGKILL)
		f.Binaries["gulm_noded"] = program
		daemon = f.StartNode("fs01")
		wantExcluded()
	}
	refused := proctest.Start(t, f.Machine("fs01").Command("gulm_tool", "run", "true"))
	if refused.Exits(125); !strings.Contains(refused.Log.String(), "systemctl restart gulm_noded") {
		t.Errorf("a new tool says to an old daemon: %s", refused.Log)
	}
	replaceDaemon(binary(t, "gulm_noded"))
	endJob("plain")
	old["--lock later"] = startJob(f.Cluster, "fs01", "--lock later", "exec sleep 1000")
	f.Binaries["gulm_tool"] = releasedTool
	old["--lock older"] = startJob(f.Cluster, "fs01", "--lock older", "exec sleep 1000")
	f.Binaries["gulm_tool"] = binary(t, "gulm_tool")
	replaceDaemon(released)
	endJob("second")
	replaceDaemon(binary(t, "gulm_noded"))

	f.install("lk3", f.newer)
	wantExcluded()
	for flags, job := range old {
		if !job.Running() {
			t.Errorf("the job with %s has ended: %s", flags, job.Log)
		}
	}
	if calls := f.Fenced(); calls != "" {
		t.Errorf("fenced:\n%s", calls)
	}
}
