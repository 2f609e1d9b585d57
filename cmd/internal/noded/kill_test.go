//go:build e2e

package noded

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/runcmd"
)

// wantTold waits until no process of a job has its output open, and checks that the node daemon has written one line there.
func (p *command) wantTold(t *testing.T, reason string) {
	t.Helper()
	p.ends(t)
	for range p.lines {
		continue
	}
	got := p.Log.String()
	if strings.Count(got, "gulm_noded: ") != 1 || !strings.Contains(got, `lock "job" in lockspace "jobs"`) || !strings.Contains(got, reason) {
		t.Errorf("want one line with the lock and %q, got %q", reason, got)
	}
}

func TestRun_ConflictExitCode(t *testing.T) {
	f := newFarm(t, 1, "n1")
	f.run("n1", "echo held; read x").reads(t, "held")
	for flags, want := range map[string]int{
		"-E 0":                    0,
		"--conflict-exit-code 75": 75,
		"-E 255 --wait 0.1":       255,
		"-E 0 --lock free":        7,
		"-E 0 --mode XX":          runcmd.ExitFailed,
		"-E 256":                  runcmd.ExitFailed,
		"-E -1":                   runcmd.ExitFailed,
		"-E 0 --max-time -1":      runcmd.ExitFailed,
	} {
		if p := f.run("n1", "exit 7", strings.Fields("--wait 0 "+flags)...); p.ends(t) != want {
			t.Errorf("%s: %v, want status %d:\n%s", flags, p.ProcessState, want, p.Log)
		}
	}
	f.start("alone", []string{f.socket("n1") + ".d/none"}, "gulm_tool", "run", "-E", "0", "--wait", "0", "true").Exits(runcmd.ExitFailed)
}

func TestRun_MaxTimeEndsTheJob(t *testing.T) {
	f := newFarm(t, 1, "n1")
	for _, script := range []string{"sleep 1000 2>/dev/null; :", "sleep 1000 &", "kill -STOP $$"} {
		f.run("n1", script, "--max-time", "0.3").wantTold(t, "maximum run time")
	}

	t.Log("the wait does not count")
	holder := f.run("n1", "echo held; sleep 2.5", "--max-time", "106751d")
	holder.reads(t, "held")
	for _, p := range []*command{f.run("n1", "sleep 0.2", "--max-time", "2"), holder} {
		if p.ends(t) != 0 || p.Log.String() != "" {
			t.Errorf("%v: %s", p.ProcessState, p.Log)
		}
	}

	t.Log("the minimum hold stays")
	f.run("n1", "sleep 1000", "--max-time", "1us", "--min-hold", "1h").wantTold(t, "maximum run time")
	f.wantTaken(t, "n1")
}

func TestRun_MaxTimeNeedsNoServerAndOutlastsTheDaemon(t *testing.T) {
	f := newFarm(t, 1, "n1")
	job := f.run("n1", "echo held; sleep 1000", "--max-time", "4s")
	job.reads(t, "held")
	f.procs["n1"].End(syscall.SIGKILL)
	f.Kill("lk1")
	f.startNode("n1")
	job.wantTold(t, "maximum run time")
}

func TestLease_EndsOnlyRunningJobsAndTheirHolds(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 6")
	f.run("n1", "true", "--lock", "finished", "--min-hold", "1h").ends(t)
	job := f.run("n1", "trap 'exit 0' TERM; echo held; sleep 1000 & wait", "--min-hold", "1h")
	job.reads(t, "held")
	queued := f.run("n2", "echo held", "--verbose")
	f.WaitLog(queued.Command, "waiting")
	f.Kill("lk1")
	job.wantTold(t, "lease")
	time.Sleep(2 * time.Second) // past SIGKILL
	if log := f.procs["n1"].Log.String(); strings.Count(log, "is killed") != 1 || !strings.Contains(log, "resource=job") {
		t.Errorf("want one kill with the lock's name:\n%s", log)
	}
	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	f.StartServer("lk1")
	queued.reads(t, "held")
	f.run("n2", "true", "--lock", "finished", "--wait", "0").Exits(runcmd.ExitNotObtained)
}

func TestCommand_IsToldOnlyIfItsLockIsInDoubt(t *testing.T) {
	f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
	start := func(node, lock string) *command {
		p := f.start(lock, []string{f.socket(node), "LOCK=" + node + lock, "OPTIONS=stderr " + lock}, "jobapp", "sh", "-c", "echo started >&2; exec sleep 1000")
		f.WaitLog(p.Command, "started")
		return p
	}
	cancelled := start("n1", "cancelled")
	cancelled.Signal(syscall.SIGINT)
	cancelled.reads(t, "ended")
	jobs := []*command{start("n1", "default"), start("n1", "graceful"), start("n2", "default"), start("n2", "graceful")}
	f.Kill("lk1")
	f.procs["n2"].Signal(syscall.SIGSTOP) // so the library kills the commands
	for _, p := range jobs {
		f.WaitLog(p.Command, `in lockspace "jobs": its lock is lost`)
	}
	f.procs["n2"].Signal(syscall.SIGCONT)
	for _, node := range f.Nodes {
		f.WaitLog(f.procs[node].Command, "resource="+node+"default")
		f.WaitLog(f.procs[node].Command, "resource="+node+"graceful")
	}
	if got := cancelled.Log.String(); got != "started\n" {
		t.Errorf("a cancelled command gets %q", got)
	}
}

func TestLease_OfALoginBeginsWithItsFirstGrant(t *testing.T) {
	f := newServersWith(t, steadyExpiry, 1, "n1").startNodes()
	first := f.run("n1", "echo held; read x")
	first.reads(t, "held")
	leader := f.runner("leader", "n1", "guarded")
	leader.reads(t, "waiting")
	first.say(t, "")
	leader.reads(t, "held")
	standby := f.runner("standby", "n1", "guarded")
	standby.reads(t, "waiting")
	f.Kill("lk1")
	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	leader.ends(t)
	f.WaitLog(leader.Command, "its lease is expiring")
	standby.silent(t, 1500*time.Millisecond) // past SIGKILL
}

func TestCommand_KilledByTheLibraryLosesItsHold(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 600")
	err := client.RunLocked(t.Context(), "job", func(ctx context.Context) error {
		sleep := client.Command(ctx, "sleep", "1000")
		f.Must(sleep.Start())
		f.procs["n1"].End(syscall.SIGKILL)
		return sleep.Wait()
	}, client.WithConfig(client.Config{Socket: f.socketPath("n1")}), client.WithMinHold(time.Hour))
	if !errors.Is(err, client.ErrLost) {
		t.Error(err)
	}
	f.startNode("n1")
	f.run("n2", "echo held").reads(t, "held")
}
