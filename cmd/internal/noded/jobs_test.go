//go:build e2e

package noded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
)

// jobLease is the shortest lease of a cluster with default settings.
const jobLease = 6 * time.Second

// jobApp is an application that runs its arguments with client.Command under the lock $LOCK. SIGINT cancels that. It lives
// until its input ends. $OPTIONS has words that change it.
func jobApp() {
	has := func(word string) bool { return slices.Contains(strings.Fields(os.Getenv("OPTIONS")), word) }
	if has("plain") { // a Go program that knows nothing of locks
		fmt.Println(exec.Command(os.Args[1], os.Args[2:]...).Run())
		return
	}
	options := jobAppOptions(has)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	work := func(ctx context.Context) error {
		cmd := client.Command(ctx, os.Args[1], os.Args[2:]...)
		if has("replace") {
			cmd.SysProcAttr, cmd.Env, cmd.ExtraFiles = &syscall.SysProcAttr{Setsid: true}, []string{"PATH=" + os.Getenv("PATH")}, nil
		}
		if has("stderr") {
			cmd.Stderr = os.Stderr
		}
		if has("graceful") {
			cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		if has("bystander") {
			bystander := exec.Command("cat")
			bystander.Stdin = os.Stdin
			err := bystander.Start()
			fmt.Println("bystander", bystander.Process.Pid, err)
		}
		if has("timeout") {
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, err := client.Command(short, "sh", "-c", "sleep 1000; :").Output() // waits for all who have the pipe
			fmt.Println("timed out", err)
		}
		if has("early") { // it releases the lock when its input ends
			_, _ = io.Copy(io.Discard, os.Stdin)
			return errors.Join(jobAppRelease(ctx, has), cmd.Wait())
		}
		return errors.Join(cmd.Wait(), jobAppRelease(ctx, has))
	}
	fmt.Println("ended", client.RunLocked(ctx, os.Getenv("LOCK"), func(ctx context.Context) error {
		if has("nested") {
			return client.RunLocked(ctx, "inner", work)
		}
		return work(ctx)
	}, options...))
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func jobAppRelease(ctx context.Context, has func(string) bool) error {
	switch l := client.LockFrom(ctx); {
	case has("logout"):
		return l.Lockspace().Node().Logout(ctx)
	case has("unlock"):
		return l.Unlock()
	}
	return nil
}

func jobAppOptions(has func(string) bool) (options []client.RunOption) {
	if has("existing") {
		options = append(options, client.WithLockspace("leased", client.JoinOptions{Policy: client.PolicyLease}))
	}
	if has("lease") {
		options = append(options, client.WithLockspace("leased", client.JoinOptions{Policy: client.PolicyLease, Lease: jobLease}))
	}
	if has("only") {
		options = append(options, client.WithCommandOnly())
	}
	if servers := os.Getenv("SERVERS"); servers != "" {
		options = append(options, client.WithConfig(client.Config{Cluster: "farm", Node: "n1", Servers: []string{servers}}))
	}
	if has("unprivileged") {
		const uid = 65534
		// The directories above are root's.
		dir, err := unix.Open(filepath.Dir(os.Getenv("GULM_SOCKET")), unix.O_PATH|unix.O_CLOEXEC, 0)
		if err != nil || syscall.Setuid(uid) != nil || unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0) != nil {
			panic("cannot drop privileges")
		}
		options = append(options, client.WithConfig(client.Config{Socket: fmt.Sprintf("/proc/self/fd/%d/%s", dir, nodeSocket)}))
	}
	return options
}

// writerScript appends "old" to the file disk for as long as the file go exists. It forks nothing, so that many can run.
const writerScript = `exec 9<>pause; echo $$ >pid.new; mv pid.new pid; while [[ -e go ]]; do echo old >>disk; read -t 0.03 -u 9; done`

// trial is one job, which ends in a process that writes, and the next holder of its lock.
type trial struct {
	t         testing.TB
	f         *farm
	name, dir string
	// options are those of jobApp; gulm_tool run has "lease" and "only" too.
	options string
	// cgroup is where the job is launched, "" for that of the test.
	cgroup string

	launcher, next *command
	writer         int
}

func (f *farm) newTrial(name, options string) *trial {
	f.t.Helper()
	x := &trial{t: f.t, f: f, name: name, dir: f.t.TempDir(), options: options}
	f.Must(os.Chmod(x.dir, 0o777))
	f.Must(unix.Mkfifo(x.path("pause"), 0o666))
	for name, text := range map[string]string{"writer": writerScript, "go": "", "disk": ""} {
		f.Must(os.WriteFile(x.path(name), []byte(text), 0o666))
	}
	for _, name := range []string{"pause", "writer", "disk"} {
		f.Must(os.Chmod(x.path(name), 0o666))
	}
	return x
}

func (x *trial) path(name string) string { return filepath.Join(x.dir, name) }

// runArgs returns the start of a command line for gulm_tool run.
func (x *trial) runArgs() []string {
	args := []string{"gulm_tool", "run", "--lock", x.name}
	if strings.Contains(x.options, "lease") {
		args = append(args, "--lockspace", "leased", "--lease", jobLease.String())
	}
	if strings.Contains(x.options, "only") {
		args = append(args, "--command-only")
	}
	return append(args, "--")
}

// launch starts a script on n1, by "run" or "Command". Its standard streams are /dev/null.
func (x *trial) launch(by, script string) {
	x.t.Helper()
	enter, args := `cd "$DIR"`, []string{"jobapp"}
	if x.cgroup != "" {
		enter += ` && echo $$ >"$CGROUP/cgroup.procs"`
	}
	if by == "run" {
		enter, args = enter+" && exec </dev/null >/dev/null 2>&1", x.runArgs()
	}
	env := []string{x.f.socket("n1"), "DIR=" + x.dir, "CGROUP=" + x.cgroup, "LOCK=" + x.name, "OPTIONS=" + x.options}
	x.launcher = x.f.start(x.name, env, "sh", slices.Concat([]string{"-c", enter + ` && exec "$@"`, "sh"}, args, []string{"sh", "-c", script})...)
	x.t.Cleanup(x.stopWriter)
}

// queue waits for the writer, and then starts the next holder on n2.
func (x *trial) queue() {
	x.t.Helper()
	x.f.eventually(x.name+" to write", func() bool { return x.disk() != "" })
	text, err := os.ReadFile(x.path("pid"))
	x.f.Must(err)
	x.writer, err = strconv.Atoi(strings.TrimSpace(string(text)))
	x.f.Must(err)
	args := x.runArgs()
	if x.options == "lease" { // an outage would end gulm_tool run --lease while it waits
		args = []string{"sh", "-c", `jobapp "$@" </dev/null | grep "ended <nil>" && echo held`, "sh"}
	}
	args = append(args, "sh", "-c", `echo new >>"$0"; sleep 0.2; echo held`, x.path("disk"))
	x.next = x.f.start(x.name+" next", []string{x.f.socket("n2"), "LOCK=" + x.name, "OPTIONS=" + x.options}, args[0], args[1:]...)
}

func (x *trial) disk() string {
	text, _ := os.ReadFile(x.path("disk"))
	return string(text)
}

func (x *trial) stopWriter() { _ = os.Remove(x.path("go")) }

// wantHandOver waits for the next holder, and checks that nothing of the job has written since.
func (x *trial) wantHandOver() {
	x.t.Helper()
	x.next.reads(x.t, "held")
	_, after, _ := strings.Cut(x.disk(), "new")
	if late := strings.Count(after, "old"); late > 0 {
		x.t.Errorf("%s: %d writes after the next holder has started", x.name, late)
	}
}

// wantKept checks that the writer lives and keeps the lock until it exits.
func (x *trial) wantKept() {
	x.t.Helper()
	x.next.silent(x.t, 500*time.Millisecond)
	x.wantAlive()
	x.stopWriter()
	x.wantHandOver()
}

// wantNotKept checks that the lock moves while the writer lives.
func (x *trial) wantNotKept() {
	x.t.Helper()
	x.next.reads(x.t, "held")
	x.wantAlive()
}

func (x *trial) wantAlive() {
	x.t.Helper()
	if !host.IsRunning(x.writer) {
		x.t.Errorf("%s: the writer was killed", x.name)
	}
}

// Ways to start the writer without the lock descriptor, which is 3 after Command, and unknown after Exec.
const (
	closeAll = `for fd in /proc/$$/fd/*; do fd=${fd##*/}; ((fd > 2)) && eval "exec $fd>&-"; done`
	// closedWriter stays in the job's session.
	closedWriter = `bash -c '` + closeAll + `; exec bash writer'`
	// daemonWriter is a real daemon.
	daemonWriter = `setsid -f ` + closedWriter + ` </dev/null >/dev/null 2>&1`
	untilWritten = `until [ -s disk ]; do sleep 0.05; done`
)

// needCgroups is for a test whose node daemons must be able to give jobs their cgroups.
func needCgroups(t *testing.T) {
	t.Helper()
	var tree jobtree.Tree
	self, err := jobtree.Self()
	if err == nil {
		err = tree.Place(jobtree.Placement{ID: rand.Text(), Owner: self, UID: os.Geteuid(), Record: func() error { return nil }})
	}
	if err := errors.Join(err, tree.Unplace()); err != nil {
		proctest.Missing(t, "a writable cgroup2: %v", err)
	}
}

func newJobFarm(t *testing.T) *farm {
	t.Helper()
	proctest.Need(t, "bash")
	proctest.Need(t, "setsid")
	needCgroups(t)
	return newFarm(t, 1, "n1", "n2")
}

// TestJob_ChildWithoutDescriptorKeepsTheLock, and is named for that.
func TestJob_ChildWithoutDescriptorKeepsTheLock(t *testing.T) {
	f := newJobFarm(t)
	for by, process := range map[string]string{"run": "sh", "Command": "jobapp"} {
		x := f.newTrial(by, "")
		x.launch(by, closedWriter+" & "+untilWritten)
		x.queue()
		if by == "Command" {
			x.launcher.reads(t, "ended <nil>") // RunLocked does not wait for it
		}
		f.eventually("the servers to name the writer", func() bool {
			return slices.ContainsFunc(f.session("n1", process).GetKeepers().GetProcesses(), func(k *gulmv1.Keeper) bool {
				return int(k.GetPid()) == x.writer && string(k.GetName()) == "bash"
			})
		})
		x.wantKept()
	}
	f.noneFenced()
}

// TestJob_KeepsTheLocksOfEnclosingCalls of RunLocked.
func TestJob_KeepsTheLocksOfEnclosingCalls(t *testing.T) {
	x := newJobFarm(t).newTrial("outer", "nested")
	x.launch("Command", closedWriter+" & "+untilWritten)
	x.queue()
	x.launcher.reads(t, "ended <nil>")
	x.wantKept()
}

// TestJob_CancelKillsTheTree, but neither the application nor its other children.
func TestJob_CancelKillsTheTree(t *testing.T) {
	f := newJobFarm(t)
	for _, options := range []string{"bystander", "bystander replace", "bystander graceful"} {
		x := f.newTrial(options, options)
		x.launch("Command", closedWriter+"; :")
		x.wantCancelled()
	}
	f.noneFenced()
}

func (x *trial) wantCancelled() {
	x.t.Helper()
	line, _ := x.launcher.reads(x.t, "bystander")
	bystander, err := strconv.Atoi(strings.Fields(line)[1])
	x.f.Must(err)
	x.queue()
	x.launcher.Signal(syscall.SIGINT)
	x.launcher.reads(x.t, "ended")
	x.wantHandOver()
	if !host.IsRunning(bystander) || !host.IsRunning(x.launcher.Process.Pid) {
		x.t.Errorf("%s: the application or its other child was killed", x.name)
	}
	x.t.Cleanup(func() { _ = x.launcher.stdin.Close() })
}

// TestJob_TimeoutOfOneCommandSparesTheOther.
func TestJob_TimeoutOfOneCommandSparesTheOther(t *testing.T) {
	x := newJobFarm(t).newTrial("job", "timeout")
	x.launch("Command", closedWriter+"; :")
	x.queue()
	x.launcher.reads(t, "timed out")
	x.wantKept()
}

// TestJob_WhatDoesNotKeepTheLock is not killed either.
func TestJob_WhatDoesNotKeepTheLock(t *testing.T) {
	f := newJobFarm(t)
	var all []*trial
	for i, c := range []struct{ by, options, script string }{
		{"run", "only", daemonWriter},
		{"Command", "only", daemonWriter},
		{"run", "only", "bash writer & :"},
		{"Command", "only", "bash writer & :"},
	} {
		x := f.newTrial(fmt.Sprint(c.by, i), c.options)
		x.launch(c.by, c.script+"; "+untilWritten)
		all = append(all, x)
	}
	for _, x := range all {
		x.queue()
	}
	for _, x := range all {
		x.wantNotKept()
	}
}

// TestJob_CancelWhileTheDaemonIsAway: the application kills the tree itself.
func TestJob_CancelWhileTheDaemonIsAway(t *testing.T) {
	f := newJobFarm(t)
	x := f.newTrial("job", "")
	x.launch("Command", closedWriter+"; :")
	x.queue()
	f.procs["n1"].End(syscall.SIGKILL)
	x.launcher.Signal(syscall.SIGINT)
	f.eventually("the writer to be killed", func() bool { return !host.IsRunning(x.writer) })
}

func TestJob_IsRejectedWithoutNodeDaemon(t *testing.T) {
	f := newServers(t, 1, "n1", "n2")
	app := f.start("jobapp", append(f.withoutDaemon(), "LOCK=job"), "jobapp", "true")
	if line, _ := app.reads(t, "ended"); !strings.Contains(line, "needs the node daemon") {
		t.Error(line)
	}
	f.startNode("n2")
	f.awaitNode("n2")
	f.start("jobapp", []string{f.socket("n2"), "LOCK=job"}, "jobapp", "true").reads(t, "ended <nil>")
	f.noneFenced()
}

// TestJob_KilledWhenTheSessionIsOver: the fence does not stop this machine, so the job would run beside the next one.
func TestJob_KilledWhenTheSessionIsOver(t *testing.T) {
	t.Parallel()
	proctest.Need(t, "bash")
	for name, away := range map[string]syscall.Signal{"daemon was stopped": syscall.SIGSTOP, "daemon was dead": syscall.SIGKILL} {
		t.Run(name, func(t *testing.T) {
			f := newExpiringFarm(t, "n1", "n2")
			x := f.newTrial("job", "")
			x.launch("run", closedWriter+"; :")
			x.queue()
			f.procs["n1"].Signal(away)
			f.WaitFenced("lk1", "n1")
			x.wantAlive()
			if away == syscall.SIGSTOP {
				f.procs["n1"].Signal(syscall.SIGCONT)
			} else {
				f.startNode("n1") // which cannot log in
			}
			f.eventually("the job to be killed", func() bool { return !host.IsRunning(x.writer) && !x.launcher.Running() })
			f.WaitLog(f.procs["n1"].Command, `"job is killed" reason="its session is over"`)
		})
	}
}

// BenchmarkJobHandOver measures the time from the kill of a job until the next one has started, among other processes.
func BenchmarkJobHandOver(b *testing.B) {
	for _, others := range []int{0, 2000} {
		b.Run(strconv.Itoa(others), func(b *testing.B) {
			f := newFarm(b, 3, "n1", "n2")
			crowd := f.start("others", nil, "sh", "-c", `exec 3<&0; for i in $(seq $0); do cat <&3 & done; echo ready; wait`, strconv.Itoa(others))
			defer crowd.stdin.Close()
			crowd.reads(b, "ready")
			var times []time.Duration
			holder := f.run("n1", "echo held; read x")
			holder.reads(b, "held")
			for i := range b.N {
				waiter := f.run([]string{"n2", "n1"}[i%2], "echo held; read x")
				waiter.silent(b, 500*time.Millisecond)
				holder.Signal(syscall.SIGKILL)
				_, took := waiter.reads(b, "held")
				times, holder = append(times, took), waiter
			}
			reportMedian(b, times)
		})
	}
}
