//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
)

// startJob starts gulm_tool run with flags and a shell command, and returns when that has begun.
func startJob(c *testbed.Cluster, node, flags, script string) *proctest.Command {
	args := append(strings.Fields("run "+flags), "--", "sh", "-c", "echo begun; "+script)
	job := proctest.Start(c.T, c.Machine(node).Command("gulm_tool", args...))
	c.WaitLog(job, "begun")
	return job
}

// jobFaults has a leader, a service and a finished job, which raise no alert, then a job that hangs and one that is killed.
func jobFaults(f *faults, farm *farm) {
	farm.StartNode("fs00")
	startJob(farm.Cluster, "fs00", "--lock finished --wait 0 --min-hold 1h", "true").Exits(0)
	startJob(farm.Cluster, "fs00", "--lock leader --announce here", "exec sleep 1000")
	startJob(farm.Cluster, "fs00", "--lockspace services --lock service", "exec sleep 1000")
	f.await(f.T, fmt.Sprintf(`time() - gulm_job_oldest_timestamp_seconds{cluster=%q, wait="unlimited"} > 4`, f.cluster), true)
	f.before("GulmJobRunsLong", "GulmJobKilled")

	hung := startJob(farm.Cluster, "fs00", "--lockspace nightly --lock hung", "exec sleep 1000")
	f.after("GulmJobRunsLong")
	hung.End(syscall.SIGTERM)
	f.before("GulmJobRunsLong", "GulmJobKilled")

	startJob(farm.Cluster, "fs00", "--lock limited --max-time 3s", "exec sleep 1000")
	f.after("GulmJobKilled")

	// The hold is short, so that the next run can end the alert.
	const daily = "--lock daily --min-hold 1s"
	overdue := fmt.Sprintf(`ALERTS{alertname="GulmJobHasNotSucceeded", cluster=%q, scaled="yes", lock="daily"}`, f.cluster)
	startJob(farm.Cluster, "fs00", daily, "true").Exits(0)
	f.await(f.T, overdue, true)
	startJob(farm.Cluster, "fs00", daily, "true").Exits(0)
	f.await(f.T, overdue, false)
}

// TestKilledJob_IsReportedByALaterSession: the job is killed while no server runs, and the daemon that has killed it never
// reaches one again.
func TestKilledJob_IsReportedByALaterSession(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := newCluster(t, localcluster.Config{
		Servers: []string{"lk1"}, Nodes: []string{"n1"}, TLS: true, Settings: testbed.ShortExpiry + " cluster_lease = 8",
		Methods: func(string) string { return "" },
	})
	const script = "#!/bin/sh\necho $GULM_ALERT_KIND $GULM_ALERT_NODE $GULM_ALERT_LOCKSPACE $GULM_ALERT_LOCK $GULM_ALERT_BY >>\"$0.out\"\n"
	c.Must(os.WriteFile(c.Path("bin", "alert"), []byte(script), 0o700))
	awaitAlert := func(line string) {
		t.Helper()
		proctest.Eventually(t, func() string {
			if alerts, _ := os.ReadFile(c.Path("bin", "alert.out")); !strings.Contains(string(alerts), line) {
				return fmt.Sprintf("alerts lack %q:\n%s", line, alerts)
			}
			return ""
		})
	}
	c.StartServers()
	daemon := c.StartNode("n1")
	job := startJob(c, "n1", "--lock report", "exec sleep 1000")
	c.Kill("lk1")
	proctest.Eventually(t, func() string {
		if job.Running() {
			return "the job still runs"
		}
		return ""
	})
	daemon.End(syscall.SIGKILL)

	c.StartServer("lk1", "--alert-program", c.Path("bin", "alert"))
	awaitAlert("job_lost n1 jobs report node_failed")
	c.StartNode("n1")
	awaitAlert("job_killed n1 jobs report lease")
	startJob(c, "n1", "--lock last --max-time 3s", "exec sleep 1000") // reports arrive in order
	awaitAlert("job_killed n1 jobs last max_time")
	events := waitTool(c, nil, "events")
	if strings.Count(events, `job "report" in lockspace jobs killed on node n1`) != 1 {
		t.Error("want one event of the kill")
	}
	status := waitTool(c, nil, "status", "--check")
	if strings.Contains(status, "All is well") || !strings.Contains(status, "killed or lost their locks on n1") {
		t.Error("status hides the kills")
	}
	t.Log(events, status)
}
