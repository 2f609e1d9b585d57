//go:build e2e

package noded

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
)

// readsPID returns the number after a word in the output.
func (p *command) readsPID(t *testing.T, word string) (pid int) {
	t.Helper()
	line, _ := p.reads(t, word)
	if _, err := fmt.Sscanf(line, word+" %d", &pid); err != nil {
		t.Fatal(line, err)
	}
	return pid
}

func TestParent_EndsAsItsCommand(t *testing.T) {
	f := newLeasesFarm(t, longLease)
	for script, want := range map[string]string{
		"exit 0":        "exit status 0",
		"exit 7":        "exit status 7",
		"kill -INT $$":  "signal: interrupt",
		"kill -TERM $$": "signal: terminated",
		"kill -KILL $$": "signal: killed",
		"kill -USR1 $$": "signal: user defined signal 1",

		"ulimit -c 0; kill -SEGV $$": "signal: segmentation fault",
	} {
		p := f.run("n1", script)
		if p.ends(t); p.ProcessState.String() != want || p.Log.String() != "" {
			t.Errorf("%s: %v, want %s: %s", script, p.ProcessState, want, p.Log)
		}
	}
}

func TestParent_PassesSignalsOn(t *testing.T) {
	f := newLeasesFarm(t, longLease)
	signals := []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGTERM}
	script := ""
	for _, s := range signals {
		script += fmt.Sprintf("trap 'echo got %d' %[1]d; ", s)
	}
	// The test itself may run with some of them ignored.
	p := f.start("run", []string{f.socket("n1")}, "env", "--default-signal", "gulm_tool", "run", "--lock", "job", "--",
		"sh", "-c", script+"echo held; until read x; do :; done")
	p.reads(t, "held")
	for _, s := range signals {
		p.Signal(s)
		p.reads(t, fmt.Sprintf("got %d", s))
	}

	waiter := f.run("n2", "echo held", "--verbose")
	f.WaitLog(waiter.Command, "waiting")
	waiter.End(syscall.SIGTERM)
	if got := waiter.ProcessState.String(); got != "signal: terminated" {
		t.Errorf("the waiter ends with %s", got)
	}
	p.say(t, "")
	p.Exits(0)
}

// The command of a parent is to find what it would find in place of gulm_tool.
func TestParent_ChangesNothingForTheCommand(t *testing.T) {
	f := newFarm(t, 1, "n1")
	const show = `echo state $(cat <&3) $(ls /proc/self/fd | wc -l) $(ulimit -n) $(grep -E '^Sig(Ign|Blk)' /proc/$$/status) $(env | grep ^GULM | cut -d= -f1 | sort)` +
		` $(ps -o pgid=,sid= $$ | grep -cxF "$GROUP")`
	const caller = `trap "" HUP; ulimit -Sn 200; export GROUP="$(ps -o pgid=,sid= $$)"; echo inherited | gulm_tool run --lock job "$@" 3<&0`
	proctest.Need(t, "ps")
	state := func(flags ...string) string {
		args := append(append([]string{"-c", caller, "sh"}, flags...), "--", "sh", "-c", show)
		line, _ := f.start("run", []string{f.socket("n1")}, "sh", args...).reads(t, "state inherited")
		return line
	}
	want := state()
	for _, flags := range [][]string{{"--max-time", "1h"}, {"--lockspace", "leased", "--lease", "1h"}} {
		if got := state(flags...); got != want {
			t.Errorf("%v: %s, want %s", flags, got, want)
		}
	}
}

func TestParent_KilledOrStoppedFreesNothing(t *testing.T) {
	f := newLeasesFarm(t, longLease)
	p := f.run("n1", "sleep 1000 >&- 2>&- & echo child $!; echo command $$; wait")
	child, command := p.readsPID(t, "child"), p.readsPID(t, "command")
	p.Signal(syscall.SIGSTOP)
	f.wantTaken(t, "n2")
	p.End(syscall.SIGKILL)
	f.eventually("the end of the command", func() bool { return !host.IsRunning(command) })
	f.wantTaken(t, "n2")

	waiter := f.run("n2", "echo held", "--verbose")
	f.WaitLog(waiter.Command, "waiting")
	waiter.End(syscall.SIGKILL)
	f.Must(syscall.Kill(child, syscall.SIGKILL))
	f.awaitFree()
	for line := range waiter.lines {
		t.Errorf("the killed waiter has run: %s", line)
	}
}

func TestParent_LeavesNothingBehind(t *testing.T) {
	f := newLeasesFarm(t, longLease)
	p := f.run("n1", "echo command $$; read x")
	p.reads(t, "command")
	p.say(t, "")
	p.Exits(0)
	f.eventually("the removal of the kill mark", func() bool {
		marks, err := os.ReadDir(filepath.Join(f.runDir("n1"), names.MarkDir))
		return err == nil && len(marks) == 0
	})
	guard := f.awaitGuard()
	f.procs["n1"].End(syscall.SIGTERM)
	f.eventually("the exit of the guard", func() bool { return !host.IsRunning(guard) })
}

// cron and ssh wait for the end of a command's output.
func TestParent_GuardKeepsNoPipeOpen(t *testing.T) {
	f := newLeasesFarm(t, longLease)
	const script = `{ gulm_tool run --lock job -- sh -c 'sleep 1000 >&- 2>&- 7>&- & echo child $!' 2>&1 7>&1; } | cat`
	p := f.start("run", []string{f.socket("n1")}, "sh", "-c", script)
	child := p.readsPID(t, "child")
	p.Exits(0)
	f.wantTaken(t, "n2")
	f.Must(syscall.Kill(child, syscall.SIGKILL))
}

// Only the node daemon knows that the cluster has leases only.
func TestParent_ForTheLeaseOfTheCluster(t *testing.T) {
	f := newLeasesFarm(t, longLease)
	p := f.run("n1", "echo parent $PPID", "--wait", "0", "--min-hold", "1h")
	if got := p.readsPID(t, "parent"); got != p.Process.Pid {
		t.Errorf("the parent is %d, want %d", got, p.Process.Pid)
	}
	p.Exits(0)
}

func TestParent_KilledJobIsNoSuccess(t *testing.T) {
	f := newFarm(t, 1, "n1")
	for script, want := range map[string]int{
		"trap 'exit 0' TERM; sleep 1000 & wait": runcmd.ExitKilled,
		"trap 'exit 3' TERM; sleep 1000 & wait": 3,
		"exec sleep 1000":                       runcmd.ExitKilled,
	} {
		p := f.run("n1", script, "--max-time", "2s", "-E", "0", "--quiet")
		p.wantTold(t, "maximum run time")
		p.Exits(want)
	}
	f.run("n1", "trap 'exit 0' TERM; true", "--max-time", "1h").Exits(0)

	c := f.lockedCaller("--max-time", "3s")
	c.do("trap 'echo asked' TERM; sleep 1000 & wait $!", "asked")
	c.do("release", "released 125")
	c.say(t, "exit")
}

// The parent is stopped until the lease has been renewed and the session has ended, so no clock tells it of the kill.
func TestParent_LearnsOfAKillLater(t *testing.T) {
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 6")
	p := f.run("n1", "trap 'echo asked; exit 0' TERM; echo held; sleep 1000 & wait")
	p.reads(t, "held")
	p.Signal(syscall.SIGSTOP)
	f.Kill("lk1")
	p.reads(t, "asked")
	f.StartServer("lk1")
	f.run("n1", "true").Exits(0)
	p.Signal(syscall.SIGCONT)
	p.wantTold(t, "lease")
	p.Exits(runcmd.ExitKilled)
}

func TestRun_SkippedForAFailedNodeIsNoSuccess(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *farm{
		"leases only": func(t *testing.T) *farm { t.Helper(); return newLeasesFarm(t, steadyExpiry+" cluster_lease = 600") },
		"failed fence": func(t *testing.T) *farm {
			t.Helper()
			return newServersWith(t, steadyExpiry+` fence_command = "/bin/false"`, 1, "n1", "n2").startNodes()
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			cron := func(flags ...string) *command {
				p := f.run("n2", "exit 7", append([]string{"--wait", "0", "-E", "0", "--quiet"}, flags...)...)
				p.ends(t)
				return p
			}
			f.run("n1", "echo held; read x").reads(t, "held")
			f.run("n1", "echo held; read x", "--slots", "2").reads(t, "held")
			f.run("n1", "true", "--lock", "finished", "--min-hold", "1h").Exits(0)
			cron().Exits(0)
			cron("--lock", "finished").Exits(0)

			f.procs["n1"].End(syscall.SIGKILL)
			f.eventually("a failed run", func() bool { return cron().ProcessState.ExitCode() != 0 })
			for _, p := range []*command{cron(), cron("--wait", "0.1"), cron("--slots", "2")} {
				if p.Exits(runcmd.ExitFailed); !strings.Contains(said(p), "retained for failed node n1") {
					t.Errorf("%v says %s", p.Args, p.Log)
				}
			}
			cron("--lock", "finished").Exits(0) // the hold outlasts its node, and the job has run
		})
	}
}
