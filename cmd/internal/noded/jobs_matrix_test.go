//go:build e2e

package noded

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// jobKinds are scripts that end in the writer.
var jobKinds = map[string]string{
	"pipeline":   `bash writer | cat`,
	"Python":     `exec python3 -c 'import subprocess; subprocess.run(["bash", "writer"])'`,
	"Go":         `exec env OPTIONS=plain jobapp bash writer`,
	"sudo":       `exec sudo -n bash writer`,
	"background": closedWriter + ` & wait`,
	"daemon":     daemonWriter + `; until [ ! -e go ]; do sleep 0.2; done`,
}

// jobEnding is a way in which jobs end.
type jobEnding struct {
	name, options string
	// launchers are those for which it exists, and kills those whose whole job it must kill.
	launchers, kills string
	do               func(f *farm, all []*trial)
}

func signalAll(s syscall.Signal) func(*farm, []*trial) {
	return func(_ *farm, all []*trial) {
		for _, x := range all {
			x.launcher.Signal(s)
		}
	}
}

// outageUntilKilled stops the lock server until the writers are dead whose names contain a word.
func outageUntilKilled(word string) func(*farm, []*trial) {
	return func(f *farm, all []*trial) {
		f.Kill("lk1")
		f.eventually("the writers to be killed", func() bool {
			return !slices.ContainsFunc(all, func(x *trial) bool { return strings.Contains(x.name, word) && host.IsRunning(x.writer) })
		})
		f.StartServer("lk1")
	}
}

var jobEndings = []jobEnding{
	{name: "exit", launchers: "run Command", do: func(f *farm, all []*trial) {
		for _, x := range all {
			f.Must(os.WriteFile(x.path("exit"), nil, 0o600))
		}
	}},
	{name: "SIGTERM", launchers: "run Command", do: signalAll(syscall.SIGTERM)},
	{name: "SIGKILL", launchers: "run Command", do: signalAll(syscall.SIGKILL)},
	{name: "cancellation", launchers: "Command", kills: "Command", do: signalAll(syscall.SIGINT)},
	{name: "restart", launchers: "run Command", do: func(f *farm, all []*trial) {
		f.procs["n1"].End(syscall.SIGKILL)
		signalAll(syscall.SIGKILL)(f, all)
		f.startNode("n1")
	}},
	{name: "outage", launchers: "run Command", kills: "Command", do: outageUntilKilled("Command")},
	{name: "lease", options: "lease", launchers: "run Command", kills: "run Command", do: outageUntilKilled("")},
}

// newRootFarm returns a cluster with default timing, and a cgroup for launchers.
func newRootFarm(t *testing.T) (f *farm, cgroup string) {
	t.Helper()
	t.Parallel()
	proctest.Need(t, "bash")
	cgroup = makeCgroup(t)
	f = &farm{t: t, procs: map[string]*command{}, Cluster: testbed.NewAsShipped(t, localcluster.Config{
		Name: "farm", Servers: []string{"lk1"}, Nodes: []string{"n1", "n2"},
	})}
	f.StartServer("lk1")
	for _, name := range f.Nodes {
		f.startNode(name)
		f.awaitNode(name)
	}
	return f, cgroup
}

// wantNoJobs waits until no job has a file on n1, or a cgroup below dir.
func (f *farm) wantNoJobs(dir string) {
	f.t.Helper()
	f.eventually("the jobs to be removed", func() bool {
		cgroups, _ := filepath.Glob(filepath.Join(dir, "gulm-*"))
		files, _ := filepath.Glob(filepath.Join(f.runDir("n1"), jobs.Dir, "*"))
		return len(cgroups)+len(files) == 0
	})
}

// TestJob_Matrix: no kind of job writes after the next holder has started, however it is launched and ended.
func TestJob_Matrix(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "python3")
	proctest.Need(t, "sudo")
	f, cgroup := newRootFarm(t)
	for _, ending := range jobEndings {
		began := time.Now()
		all := f.launchAll(ending, cgroup)
		ending.do(f, all)
		time.Sleep(time.Second) // for a lock that moves too early
		for _, x := range all {
			if by := strings.Fields(x.name)[1]; !strings.Contains(ending.kills, by) {
				x.stopWriter()
			}
		}
		for _, x := range all {
			x.wantHandOver()
			x.launcher.End(syscall.SIGKILL)
		}
		f.wantNoJobs(cgroup)
		t.Logf("%s: %d jobs in %v", ending.name, len(all), time.Since(began))
	}
	f.noneFenced()
}

// launchAll starts the jobs for one ending, with their next holders.
func (f *farm) launchAll(ending jobEnding, cgroup string) (all []*trial) {
	for by := range strings.FieldsSeq(ending.launchers) {
		for kind, script := range jobKinds {
			if ending.name == "exit" {
				script = "(" + script + ") & until [ -e exit ]; do sleep 0.2; done"
			}
			x := f.newTrial(fmt.Sprint(ending.name, " ", by, " ", kind), ending.options)
			x.cgroup = cgroup
			x.launch(by, script)
			all = append(all, x)
		}
	}
	for _, x := range all {
		x.queue()
		member, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", x.writer))
		f.Must(err)
		if !strings.Contains(string(member), "/gulm-job-") {
			f.t.Errorf("%s: the writer is in %s", x.name, member)
		}
	}
	return all
}

// TestJob_UnprivilegedApplication gets cgroups too, and returns to its own with its other children.
func TestJob_UnprivilegedApplication(t *testing.T) {
	proctest.Long(t)
	f, cgroup := newRootFarm(t)
	f.Must(os.Chmod(cgroup, 0o755))
	f.Must(os.Chmod(f.socketPath("n1"), 0o666))
	x := f.newTrial("job", "unprivileged bystander replace")
	x.cgroup = cgroup
	x.launch("Command", "(env -i "+closedWriter+" &); sleep 1000") // nothing but the cgroup shows this writer
	x.wantCancelled()
	f.wantNoJobs(cgroup)
	if text, err := os.ReadFile(filepath.Join(cgroup, "cgroup.procs")); len(strings.Fields(string(text))) != 2 {
		t.Errorf("the application's cgroup has %q, %v; want it and its other child", text, err)
	}
}

// TestJob_Nested: a job that a daemon of another job runs keeps both locks, and all cgroups go away.
func TestJob_Nested(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "setsid")
	f, cgroup := newRootFarm(t)
	inner := f.newTrial("inner", "")
	inner.cgroup = cgroup
	f.Must(os.WriteFile(inner.path("inner"), []byte(closeAll+"; exec gulm_tool run --lock inner -- sh -c 'env -i bash writer &'"), 0o600))
	inner.name = "outer"
	inner.launch("run", `setsid -f bash -c "$(cat inner)"; `+untilWritten)
	inner.queue()
	outer := inner.next
	inner.name = "inner"
	inner.queue()
	outer.silent(t, time.Second)
	inner.wantKept()
	outer.reads(t, "held")
	f.wantNoJobs(cgroup)
}
