//go:build e2e

package noded

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

// openUnrelatedFiles starts processes that have 100,000 descriptors together.
func openUnrelatedFiles(t *testing.T) {
	t.Helper()
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	for range 200 {
		cmd := exec.Command("sleep", "1000")
		cmd.ExtraFiles = slices.Repeat([]*os.File{null}, 500)
		proctest.Start(t, cmd)
	}
}

// stubbornJobs end in a process that ignores SIGTERM, and appends its PID to the file "pids". Without a cgroup, only a search finds
// the second and the third: one by its environment, the other by the lock descriptor.
var stubbornJobs = []string{
	`trap "" TERM; echo $$ >>pids; exec sleep 1000`,
	`trap "" TERM; (sleep 1000 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- 9>&- & echo $! >>pids); exec sleep 1000`,
	`trap "" TERM; (env -i sleep 1000 & echo $! >>pids); exec sleep 1000`,
}

// startStubbornJobs starts leased jobs on n1 in a cgroup, and returns the PIDs of their stubborn processes.
func (f *farm) startStubbornJobs(count int, cgroup string, lease time.Duration) (all []*command, pids []int) {
	f.t.Helper()
	dir := f.t.TempDir()
	started := func() []string {
		text, _ := os.ReadFile(filepath.Join(dir, "pids"))
		return strings.Fields(string(text))
	}
	const enter = `cd "$DIR" && echo $$ >"$CGROUP/cgroup.procs" && exec "$@" >/dev/null`
	for i := range count {
		lock := fmt.Sprint("shard-", i)
		all = append(all, f.start(lock, []string{f.socket("n1"), "DIR=" + dir, "CGROUP=" + cgroup}, "sh", "-c", enter, "sh",
			"gulm_tool", "run", "--lockspace", "leased", "--lease", lease.String(), "--lock", lock, "--", "sh", "-c", stubbornJobs[i%len(stubbornJobs)]))
		f.eventually("the jobs to start", func() bool { return len(started())+10 > i })
	}
	f.eventually("the last jobs to start", func() bool { return len(started()) == count })
	for _, word := range started() {
		pid, err := strconv.Atoi(word)
		f.Must(err)
		pids = append(pids, pid)
	}
	return all, pids
}

// The lock servers release a leased lock when the node has been silent for longer than the lease. It does not run in parallel, since
// it slows down every search of /proc.
func TestLease_EndsOnABusyHost(t *testing.T) {
	proctest.Long(t)
	const jobs, lease, expiry = 500, 30 * time.Second, 6 * time.Second
	openUnrelatedFiles(t)
	cgroup := makeCgroup(t)
	f := &farm{t: t, procs: map[string]*command{}, Cluster: testbed.NewAsShipped(t, localcluster.Config{
		Name: "farm", Servers: []string{"lk1"}, Nodes: []string{"n1"},
	})}
	server := f.StartServer("lk1")
	f.start("n1", nil, "nice", append([]string{"-n", "-10"}, f.Machine("n1").NodeCommand().Args...)...) // as in its unit
	f.awaitNode("n1")
	defer func() { _ = os.WriteFile(filepath.Join(cgroup, "cgroup.kill"), []byte("1"), 0) }() // the cleanup waits for survivors
	all, pids := f.startStubbornJobs(jobs, cgroup, lease)

	server.Signal(syscall.SIGSTOP)
	var alive []int
	f.eventually("the end of the lease", func() bool {
		_, silence, _ := nodelogin.Silence(f.runDir("n1"))
		if silence < timing.LeaseRelease(lease, expiry) {
			return false
		}
		alive = slices.DeleteFunc(pids, func(pid int) bool { return !host.IsRunning(pid) })
		return true
	})
	if len(alive) > 0 {
		t.Fatalf("%d of %d jobs are alive when their locks can move", len(alive), jobs)
	}
	for _, job := range all {
		job.ends(t)
		if got := job.Log.String(); strings.Count(got, "gulm_noded: killing the job under lock") != 1 {
			t.Fatalf("want one report of the kill, got %q", got)
		}
	}
	f.eventually("a report of each kill", func() bool {
		reports, _ := os.ReadDir(filepath.Join(f.runDir("n1"), programs.KilledDir))
		return len(reports) == jobs
	})
}
