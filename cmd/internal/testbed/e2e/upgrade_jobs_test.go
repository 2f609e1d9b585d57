//go:build e2e

package e2e

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestUpgrade_jobs: while servers, daemons and tools of two versions are mixed, jobs of the release exclude new ones. Once its daemon
// is upgraded, end-job ends such a job, still at the old level.
func TestUpgrade_jobs(t *testing.T) {
	proctest.Long(t)
	f := newUpgraded(t, "fs01", "fs02")
	for _, name := range f.Servers {
		f.launch(name, f.older)
	}
	f.Master()
	oldDaemon := f.StartNode("fs01")
	old := map[string]*proctest.Command{
		"--lock plain":            startJob(f.Cluster, "fs01", "--lock plain", "exec sleep 1000"),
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
	endJob := func(lock string) *proctest.Command {
		return proctest.Start(t, exec.CommandContext(t.Context(), f.Binary("gulm_tool"), append(f.ToolArgs(), "end-job", lock)...))
	}
	rejected := endJob("plain")
	rejected.Exits(5)
	f.WaitLog(rejected, "too old")

	oldDaemon.End(syscall.SIGKILL)
	f.StartNode("fs01")
	wantExcluded()
	proctest.Eventually(t, func() string { // the master may not have heard from the new daemon yet
		ended := endJob("plain")
		<-ended.Exited
		if !ended.ProcessState.Success() {
			return ended.Log.String()
		}
		return ""
	})
	<-old["--lock plain"].Exited
	delete(old, "--lock plain")
	startJob(f.Cluster, "fs02", "--lock plain --wait 0", "true").Exits(0)
	if events := waitTool(f.Cluster, nil, "events"); strings.Count(events, `job "plain" in lockspace jobs ended on node fs01: ordered by `) != 1 {
		t.Errorf("want one event of the order:\n%s", events)
	}

	f.install("lk3", f.newer)
	wantExcluded()
	if calls := f.Fenced(); calls != "" {
		t.Errorf("fenced:\n%s", calls)
	}
}
