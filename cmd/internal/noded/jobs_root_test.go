//go:build e2e

package noded

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
)

// onlyFile returns the path of the one file in a directory of a node daemon.
func (f *farm) onlyFile(node, dir string) string {
	f.t.Helper()
	var files []string
	f.eventually("one file in "+dir, func() bool {
		files, _ = filepath.Glob(filepath.Join(f.runDir(node), dir, "*[0-9a-f]"))
		return len(files) == 1
	})
	return files[0]
}

// jobDeadline returns that of the one job of a node.
func (f *farm) jobDeadline(node string) time.Duration {
	f.t.Helper()
	text, err := os.ReadFile(f.onlyFile(node, jobs.Dir))
	f.Must(err)
	var job struct {
		Deadline time.Duration `json:"deadline"`
	}
	f.Must(json.Unmarshal(text, &job))
	return job.Deadline
}

// TestJob_LeaseOfAnExistingLockspace ends a job whose application has not named it.
func TestJob_LeaseOfAnExistingLockspace(t *testing.T) {
	proctest.Long(t)
	f, cgroup := newRootFarm(t)
	lease := (jobLease + time.Second).String() // not the minimum
	f.start("creator", []string{f.socket("n2")}, "gulm_tool", "run", "--lockspace", "leased", "--lease", lease, "--", "sh", "-c", "echo held; read x").
		reads(t, "held")
	want := f.jobDeadline("n2")
	x := f.newTrial("job", "existing")
	x.cgroup = cgroup
	x.launch("Command", closedWriter+" & "+untilWritten)
	x.launcher.reads(t, "ended <nil>")
	x.queue()
	if got := f.jobDeadline("n1"); got != want || want == 0 {
		t.Fatalf("the job is killed after a silence of %v, want %v", got, want)
	}
	f.Kill("lk1")
	f.eventually("the writer to be killed", func() bool { return !host.IsRunning(x.writer) })
}

// TestJob_DescriptorHolderOfAnotherUser is killed with the job, unless it is older than the application.
func TestJob_DescriptorHolderOfAnotherUser(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "flock")
	f, cgroup := newRootFarm(t)
	f.Must(os.Chmod(cgroup, 0o755))
	f.Must(os.Chmod(f.socketPath("n1"), 0o666))
	holder := func(name string) *command {
		return f.start(name, nil, "sh", "-c", `read path; exec 3<"$path"; flock -s 3 && echo open; read x`)
	}
	service := holder("service")
	time.Sleep(50 * time.Millisecond) // start times count in ticks of 10 ms
	x := f.newTrial("job", "unprivileged")
	x.cgroup = cgroup
	x.launch("Command", "bash writer & "+untilWritten)
	x.launcher.reads(t, "ended <nil>")
	child := holder("child")
	for _, c := range []*command{service, child} {
		fmt.Fprintln(c.stdin, f.onlyFile("n1", names.FamilyDir))
		c.reads(t, "open")
	}
	f.procs["n1"].Signal(syscall.SIGSTOP)
	f.WaitFenced("lk1", "n1")
	f.procs["n1"].Signal(syscall.SIGCONT)
	f.eventually("the younger holder to be killed", func() bool { return !child.Running() })
	if !service.Running() {
		t.Error("the older holder was killed")
	}
}
