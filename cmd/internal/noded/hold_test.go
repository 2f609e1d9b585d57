//go:build e2e

package noded

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/testbed"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// finishes waits for the end of a job, and until the daemon of its node has noticed that only the hold is left.
func (f *farm) finishes(t *testing.T, job, noded *command, status int) {
	t.Helper()
	if got := job.ends(t); got != status {
		t.Fatalf("exit status %d, want %d:\n%s", got, status, job.Log)
	}
	f.awaitHolding(noded)
}

func (f *farm) awaitHolding(noded *command) {
	f.t.Helper()
	f.eventually("the hold", func() bool { return strings.Contains(noded.Log.String(), " hold=") })
}

// wantTaken checks that a job on a node is turned away because of n1.
func (f *farm) wantTaken(t *testing.T, node string) {
	t.Helper()
	b := f.run(node, "true", "--wait", "0")
	if status := b.ends(t); status != runcmd.ExitNotObtained || !strings.Contains(said(b), "held by node n1") {
		t.Fatalf("exit status %d, want %d:\n%s", status, runcmd.ExitNotObtained, b.Log)
	}
}

// said returns the standard error of a command without the line breaks that fit it to a terminal.
func said(p *command) string { return strings.Join(strings.Fields(p.Log.String()), " ") }

func TestMinHold_shortJobRunsOnce(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2", "n3")
	ran := filepath.Join(t.TempDir(), "ran")
	for node, want := range []int{3, runcmd.ExitNotObtained, runcmd.ExitNotObtained, runcmd.ExitNotObtained} {
		p := f.run("n"+itoa(node%3+1), "echo x >>"+ran+"; exit 3", "--wait", "0", "--min-hold", "1h", "--quiet")
		if status := p.ends(t); status != want || p.Log.String() != "" {
			t.Errorf("job %d: exit status %d, want %d:\n%s", node, status, want, p.Log)
		}
	}
	if runs, err := os.ReadFile(ran); string(runs) != "x\n" {
		t.Errorf("runs: %q, %v", runs, err)
	}
}

// TestMinHold_ends: the next job starts, but not before the time is over.
func TestMinHold_ends(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	began := time.Now()
	f.run("n1", "echo held", "--min-hold", "2s").reads(t, "held")
	f.run("n2", "echo held").reads(t, "held")
	if took := time.Since(began); took < 2*time.Second {
		t.Errorf("the lock has moved after %v", took)
	}
}

func TestMinHold_outlivesKilledJobAndDaemon(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	a := f.run("n1", "echo held; exec sleep 1000", "--min-hold", "1h")
	a.reads(t, "held")
	a.End(syscall.SIGKILL)
	f.awaitHolding(f.procs["n1"])
	f.wantTaken(t, "n2")
	f.procs["n1"].End(syscall.SIGKILL)
	f.startNode("n1")
	f.awaitHandover("sh")
	f.wantTaken(t, "n2")
	f.noneFenced()
}

// awaitHandover waits until the session of a job on n1 has ended, so that only the servers can keep its hold.
func (f *farm) awaitHandover(process string) {
	f.t.Helper()
	f.eventually("the end of the session", func() bool { return f.session("n1", process) == nil })
}

// At a limit the servers reject a hold. Its session then stays, also through a restart of the daemon, until they have room.
func TestMinHold_staysWithTheDaemonUntilTheServersHaveRoom(t *testing.T) {
	const limit = 8
	f := newServersWith(t, testbed.LongExpiry+" max_sessions = "+itoa(limit), 1, "n1", "n2").startNodes()
	for i := range limit - limit/4 { // the rest is reserved for other users
		filler := f.start("run", []string{f.socket("n1")}, "gulm_tool", "run", "--lock", "filler"+itoa(i), "--min-hold", "1h", "--", "sh", "-c", "true")
		if status := filler.ends(t); status != 0 {
			t.Fatalf("exit status %d:\n%s", status, filler.Log)
		}
		f.awaitHandover("sh")
	}
	isShown := func() bool { return f.session("n1", "sh").GetKeepers().GetHoldUntilMs() > time.Now().UnixMilli() }
	f.run("n1", "true", "--min-hold", "1h").ends(t)
	f.eventually("the servers to show the hold", isShown)
	f.wantTaken(t, "n2")
	f.procs["n1"].End(syscall.SIGKILL)
	f.awaitHolding(f.startNode("n1"))
	f.eventually("the servers to show the hold again", isShown)
	f.wantTaken(t, "n2")

	_, err := gulmv1.NewAdminServiceClient(f.Dial("lk1")).EndHold(t.Context(), &gulmv1.EndHoldRequest{Lockspace: []byte("jobs"), Name: []byte("filler0"), Operator: "alice"})
	f.Must(err)
	f.awaitHandover("sh")
	f.wantTaken(t, "n2")
	f.noneFenced()
}

func TestMinHold_outlivesTheFenceOfItsHost(t *testing.T) {
	f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
	f.finishes(t, f.run("n1", "true", "--min-hold", "1h"), f.procs["n1"], 0)
	f.awaitHandover("sh")
	running := f.start("run", []string{f.socket("n1")}, "gulm_tool", "run", "--lock", "other", "--", "sh", "-c", "echo held; exec sleep 1000")
	running.reads(t, "held")
	f.procs["n1"].End(syscall.SIGKILL)
	f.start("run", []string{f.socket("n2")}, "gulm_tool", "run", "--lock", "other", "--", "echo", "held").reads(t, "held")
	if f.Fenced() == "" {
		t.Fatal("the lock of the running job has moved without a fence")
	}
	if skipped := f.run("n2", "true", "--wait", "0"); skipped.ends(t) != runcmd.ExitNotObtained || !strings.Contains(said(skipped), "held by node n1 (finished)") {
		t.Fatal(skipped.Log)
	}
	f.Must(f.endHold())
	f.run("n2", "echo held").reads(t, "held")
}

func TestMinHold_notForACommandThatDidNotStart(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	for content, want := range map[string]int{"#!/no/such/interpreter\n": runcmd.ExitNotFound, "\x7fELF\x00\x00": runcmd.ExitCannotRun} {
		path := filepath.Join(t.TempDir(), "broken")
		f.Must(writeExecutable(path, content))
		p := f.start("run", []string{f.socket("n1")}, "gulm_tool", "run", "--lock", "job", "--min-hold", "1h", path)
		if status := p.ends(t); status != want {
			t.Errorf("%q: exit status %d, want %d:\n%s", content, status, want, p.Log)
		}
		f.run("n2", "echo held").reads(t, "held")
	}
}

// TestMinHold_stop: each way to stop the daemon keeps the hold, and all but a restart log the node out.
func TestMinHold_stop(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"restart", "stop", "shutdown", "without systemd"} {
		t.Run(how, func(t *testing.T) {
			f := newServers(t, 1, "n1", "n2")
			f.startNode("n2")
			s := newSystemd(t)
			if how == "without systemd" {
				f.startNode("n1")
				f.awaitNode("n1")
			} else {
				f.startUnit(s, "n1")
			}
			f.awaitNode("n2")
			noded := f.procs["n1"]
			f.finishes(t, f.run("n1", "true", "--min-hold", "1h"), noded, 0)
			s.job(how)
			if how == "shutdown" {
				s.write("is-system-running", "stopping\n")
			}
			noded.Signal(syscall.SIGTERM)
			if status := noded.ends(t); status != 0 || strings.Contains(noded.Log.String(), "node logged out") == (how == "restart") {
				t.Fatalf("exit status %d:\n%s", status, noded.Log)
			}
			if how == "restart" {
				f.startUnit(s, "n1")
			}
			f.wantTaken(t, "n2")
			f.eventually("the end of the hold", func() bool { return f.endHold() == nil })
			f.run("n2", "echo held").reads(t, "held")
			f.noneFenced()
		})
	}
}

// TestMinHold_library: RunLocked returns at once, also after an error of the job. Only Unlock gives the hold up.
func TestMinHold_library(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	run := func(job func(context.Context) error) error {
		return client.RunLocked(t.Context(), "job", job, client.WithConfig(client.Config{Socket: f.socketPath("n1")}), client.WithMinHold(time.Hour))
	}
	f.Must(run(func(ctx context.Context) error { return client.LockFrom(ctx).Unlock() }))
	f.run("n2", "echo held").reads(t, "held")

	failure := errors.New("disk full")
	if err := run(func(context.Context) error { return failure }); !errors.Is(err, failure) {
		t.Fatal(err)
	}
	f.awaitHolding(f.procs["n1"])
	f.wantTaken(t, "n2")
}
