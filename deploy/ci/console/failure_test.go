//go:build e2e

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestConsole_ListsAllJobsOfANodeThatCannotBeFenced(t *testing.T) {
	const jobs = 67
	c, b := startCluster(t, patient), openBrowser(t)
	for i := range jobs {
		c.job("n2", fmt.Sprint("--lock vm", i))
	}
	b.visit(c.console("lk1"))
	b.says("#jobs", "67 jobs run")
	c.job("n1", "--lock vm1")
	b.click("#nodes a", "n2")
	b.says("#detail", "logged in", "67 jobs", `vm0 in jobs runs for .* sleep\[\d+\]`, "1 to 50 of 67")

	agent := filepath.Join(c.dir, "bin", "fence_process")
	c.must(os.Rename(agent, agent+".away"))
	c.must(os.WriteFile(agent, []byte("#!/bin/sh\necho 'Failed: the switch does not answer' >&2\nexit 1\n"), 0o700))
	c.hang("n2")
	c.run("gulm_tool expire n2 --reason trial --yes")
	b.says("#detail", "cannot be fenced", "failed for .* 67 locks", "Declared failed by .*admin.*: trial", `vm0 in jobs may still run, has held the lock for \d.* sleep\[\d+\]`)
	b.pictures("failing-node")
	b.click("#detail button", "Next")
	b.says("#detail", "51 to 67 of 67")
	b.key("Escape", "")
	b.says("#jobs", "0 jobs run, 1 waits, 67 may still run")
	b.pictures("failing")

	c.must(os.Rename(agent+".away", agent))
	b.says("#jobs", "1 job runs", `vm\d+ in jobs on n2 (lost its lock|was killed)`)
	b.lacks("#jobs", "may still", "loses")
}

func TestConsole_ShowsASilentNodeWhileFencingIsPaused(t *testing.T) {
	c, b := startCluster(t, "heartbeat_rate = 2.0"), openBrowser(t)
	c.run("gulm_tool fence pause --reason trial")
	c.job("n2", "--lock backup")
	b.visit(c.console("lk1"))
	b.says("#jobs", "n2 runs")
	c.job("n1", "--lock backup")
	c.hang("n2")
	b.says("body", "2 of 3 logged in, 1 silent", "n2 holds it and is silent", "n2 may still run", "n2 silent for")
}

func TestConsole_ShowsAFencedLockServer(t *testing.T) {
	c, b := startCluster(t, "heartbeat_rate = 2.0"), openBrowser(t)
	c.configure(`fence_servers = "no"`, `fence_servers = "yes"`)
	proctest.Eventually(t, func() string { // only a lock server that has logged in is fenced
		if out, err := c.command("n1", "gulm_tool node list").CombinedOutput(); err != nil || strings.Contains(string(out), "logged out") {
			return string(out) + " is not all logged in"
		}
		return ""
	})
	master, standbys := c.roles(b)
	b.visit(c.console(standbys[0]))
	c.hang(standbys[0])
	b.isUnknown(standbys[0] + " does not answer")
	for _, name := range []string{master, standbys[1]} {
		b.visit(c.console(name))
		b.says("#hour", "Lock server "+standbys[0]+" failed and is not back. Fenced")
		b.says("#situation", standbys[0], "2 of 3 available, none may fail")
		b.says("#servers", standbys[0]+` \S+ down`)
		b.lacks("body", "All is well")
	}
	b.pictures("fenced-server")
}

func TestConsole_ShowsTheRoleOfALockServer(t *testing.T) {
	c, b := startCluster(t, patient), openBrowser(t)
	master, _ := c.roles(b)
	b.search(master)
	b.click("#found a", master)
	b.says("#detail-title", master)
	b.has("#detail", `Lock server: master, up for \d`)
	b.lacks("#detail", "logged out")
	b.key("Escape", "")
	b.click("#nodes a", "n1")
	b.says("#detail-title", "n1")
	b.has("#detail", `logged in for \d`)
	b.lacks("#detail", "Lock server:")
}
