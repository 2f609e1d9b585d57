//go:build e2e

package fence

import (
	"context"
	"fmt"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/proto/host"
)

func TestSupervisor_NeedsAVerdictAndACleanExit(t *testing.T) {
	for script, fenced := range map[string]bool{"echo exit 0 0 0 >&4": true, "exit 0": false, "echo exit 0 0 0 >&4; exit 1": false} {
		b := newBench(t)
		b.agent("supervisor", script)
		b.agent("fence_x", noStatus)
		b.described("fence_x")
		b.runner.Supervisor = b.dir + "/supervisor"
		if err := b.fence(t.Context(), method("power", step("x", "fence_x"))); (err == nil) != fenced {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestSupervisor_GetsThePermitUnlessCancelled(t *testing.T) {
	b := newBench(t)
	b.agent("supervisor", "echo $1 >>$dir/permits")
	b.agent("fence_x", noStatus)
	b.runner.Supervisor = b.dir + "/supervisor"
	j := job{step: step("x", "fence_x"), permit: PermitFor(time.Hour)}
	ctx, cancel := context.WithCancel(t.Context())
	b.runner.runJob(ctx, "n1", j)
	cancel()
	b.runner.runJob(ctx, "n1", j)
	b.wantWords("permits", fmt.Sprint(int64(j.permit.until)))
}

// The caller does nothing here, as if it were stopped.
func TestSupervisor_EnforcesPermitTimeoutAndStop(t *testing.T) {
	t.Parallel()
	stopped, stop := context.WithCancel(t.Context())
	stop()
	for _, tt := range []struct {
		ctx             context.Context
		permit, timeout time.Duration
		script, want    string
	}{
		{t.Context(), time.Hour, time.Hour, "exit 0", verdictExit},
		{t.Context(), -time.Second, time.Hour, "exit 0", verdictStart},
		{t.Context(), time.Hour, -superviseSlack, "exec sleep 8", verdictLimit},
		{stopped, time.Hour, time.Hour, "exec sleep 8", verdictStop},
	} {
		cmd := exec.Command(SelfSupervisor)
		cmd.Args = superviseArgs(PermitFor(tt.permit), tt.timeout, []string{"/bin/sh", "-c", tt.script})
		if v := runSupervised(tt.ctx, cmd, time.Minute); v.kind != tt.want {
			t.Errorf("verdict %+v, want %s", *v, tt.want)
		}
	}
}

func TestWithoutSupervisor_ChildrenEndWithTheAgent(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.runner.Supervisor = ""
	b.agent("fence_x", noStatus+"sleep 1000 >/dev/null 2>&1 & echo $! >$dir/pids")
	if err := b.fence(t.Context(), method("power", step("x", "fence_x"))); err != nil {
		t.Error(err)
	}
	b.wantPidsGone()
}

func TestSupervisor_CountsAndKillsAStrayChild(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.agent("fence_x", escapes)
	cmd := exec.Command(SelfSupervisor)
	cmd.Args = superviseArgs(Permit{}, time.Minute, []string{b.dir + "/fence_x"})
	if v := runSupervised(t.Context(), cmd, time.Minute); *v != (verdict{kind: verdictExit, strays: 1}) {
		t.Errorf("verdict %+v, want a success with one stray process", *v)
	}
	if pid := b.pid("pids"); host.IsRunning(pid) {
		t.Error("the child has outlived the verdict")
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}
