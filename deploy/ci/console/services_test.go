//go:build e2e

package console

import (
	"fmt"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestConsole_ShowsJobsAndLeaders(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	b.visit(c.console("lk1"))
	for i := range 8 {
		c.job(fmt.Sprint("n", 1+i%3), "--lock uplink --slots 3")
	}
	c.job("n1", "--lock web --announce '<b>10.0.0.1:80</b>'")
	b.says("#jobs", "n1 leads")
	c.job("n2", "--lock web --announce 10.0.0.2:80")
	proctest.Start(t, c.command("n3", "exec gulm_tool leader web --watch"))

	b.says("#jobs", "4 jobs run, 6 wait", `uplink jobs (n\d runs in slot \d for [^[]*\[\d+\] ){3}5 jobs`, `web jobs n1 leads .* announces <b>10.0.0.1:80</b> .* 1 standby`)
	b.says("#situation", "Waiting 6 jobs, the oldest")
	b.await(`document.querySelectorAll("#waits .lock").length === 2 && document.querySelectorAll("#waits .waiter").length === 6`)
	b.says("footer", "^4 locks")
	b.lacks("body", "announcement", "request")
	b.pictures("healthy")
	b.checkLooks(t, "slots")

	// The panel follows the leader, and its command ends it.
	b.click("#jobs a", "web")
	b.says("#detail", "Held by 1 job n1 leads", "1 job waits n2 stands by .* will announce 10.0.0.2:80")
	b.pictures("leader")
	b.checkLooks(t, "leader")
	c.run(b.text("#detail li .command code"))
	b.says("#detail", "Held by 1 job n2 leads .* announces 10.0.0.2:80", "No job waits", "The job on n1 was ended")
}

// Only the master hears that a holder is stopped, and has the clock of a minimum hold.
func TestConsole_OfEveryServerSaysTheSame(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	b.visit(c.console("lk1"))
	stopped := c.job("n1", "--lock backup")
	b.says("#jobs", `n1 runs .* sleep\[`)
	stopped.Signal(syscall.SIGSTOP)
	c.run("gulm_tool run --lock report --min-hold 10m -- true")
	for _, name := range lockServers {
		b.visit(c.console(name))
		b.click("#jobs a", "backup")
		b.says("#detail", "n1 is stopped")
		b.key("Escape", "")
		b.search("report")
		b.click("#found a", "report")
		b.says("#detail", "n1 has finished", "its minimum hold keeps the lock")
	}
}

func TestConsole_FindsTheExactNameFirst(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	for i := range 15 {
		c.job("n1", fmt.Sprint("--lock vm", 10+i))
	}
	c.job("n2", "--lock vm")
	c.job("n3", "--lock '夜間\u3000処理'")
	b.visit(c.console("lk1"))
	b.says("#jobs", "17 jobs run", "夜間\u3000処理")
	b.search("vm")
	b.says("#found", "^vm jobs vm10 jobs", "1 to 10 of 16")
	b.pictures("search")
	b.click("#found button", "Next")
	b.says("#found", "vm24 jobs 11 to 16 of 16")
	b.search("SLEEP")
	b.says("#found", `^vm jobs, sleep\[\d+\] on n2`, "1 to 10 of 17")
	b.search("none")
	b.says("#found", "No job, lock, node or process has that name")
}
