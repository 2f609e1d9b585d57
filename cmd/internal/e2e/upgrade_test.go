//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// upgraded is a farm whose servers run the program of the latest release, or the present one with one level more.
type upgraded struct {
	*farm
	// released and next are the folders of the two versions' programs, older and newer their levels.
	released, next string
	older, newer   uint32
}

// newUpgraded builds the programs.
func newUpgraded(t *testing.T, more ...string) *upgraded {
	t.Helper()
	f := &upgraded{farm: newFarm(t, more...), released: t.TempDir(), next: t.TempDir(), newer: 1000}
	call := func(name string, args ...string) {
		t.Helper()
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s %q: %v\n%s", name, args, err, out)
		}
	}
	var commit string
	for file, value := range map[string]any{"commit": &commit, "level": &f.older} {
		text, err := os.ReadFile("../../../deploy/released/" + file)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fmt.Sscan(string(text), value); err != nil {
			t.Fatal(err)
		}
	}

	source := filepath.Join(t.TempDir(), "source")
	if err := exec.Command("git", "-c", "safe.directory=*", "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		t.Skipf("the released commit %s is not in this clone, so no upgrade is tested: get it with git fetch --unshallow", commit)
	}
	call("git", "-c", "safe.directory=*", "-C", "../../..", "archive", "-o", source+".tar", commit)
	if err := os.Mkdir(source, 0o700); err != nil {
		t.Fatal(err)
	}
	call("tar", "-xf", source+".tar", "-C", source)
	// As for the packages, so that the compiler does its work once.
	t.Setenv("CGO_ENABLED", "0")
	call("go", "build", "-C", source, "-trimpath", "-buildvcs=false", "-o", f.released+"/", "./cmd/lock_gulmd", "./cmd/gulm_noded", "./cmd/gulm_tool")
	call("go", "build", "-trimpath", "-buildvcs=false", "-tags", "nextlevel", "-o", f.next+"/", "lock_gulmd/cmd/lock_gulmd")
	return f
}

// launch runs a server with the program of a level.
func (f *upgraded) launch(name string, level uint32) {
	f.t.Helper()
	programs := f.released
	if level == f.newer {
		programs = f.next
	}
	cmd := exec.Command(filepath.Join(programs, "lock_gulmd"), append([]string{"--name", name, "--data-dir", filepath.Join(f.dir, "data", name)}, f.args...)...)
	cmd.Env = os.Environ()
	f.procs[name] = proctest.Start(f.t, cmd)
}

// install stops a server cleanly and starts it with the program of a level.
func (f *upgraded) install(name string, level uint32) {
	f.t.Helper()
	f.procs[name].Signal(syscall.SIGTERM)
	f.procs[name].Exits(ExitOK)
	f.launch(name, level)
	proctest.Eventually(f.t, func() string {
		reply, err := f.upgrade()
		if err != nil {
			return err.Error()
		}
		for _, s := range reply.GetServers() {
			if s.GetName() == name && s.GetLevel() == level {
				return ""
			}
		}
		return fmt.Sprintf("%s has not level %d: %v", name, level, reply)
	})
	f.entry(f.master(), name, func(s *gulmv1.ServerStatus) bool { return s.GetReachable() && !s.GetLoggedOut() })
}

// upgrade asks the master how far the upgrade is.
func (f *upgraded) upgrade() (*gulmv1.UpgradeReply, error) {
	ctx, cancel := context.WithTimeout(f.t.Context(), 5*time.Second)
	defer cancel()
	return f.admin(f.master()).Upgrade(ctx, &gulmv1.UpgradeRequest{})
}

// work locks and unlocks until end is called. longest returns the longest time that this took since
// the last call.
func (f *upgraded) work(node string) (longest func() time.Duration, end func()) {
	f.t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	n, err := client.Dial(ctx, client.Config{
		Cluster: "farm", Node: node, Servers: []string{f.core["lk1"], f.core["lk2"], f.core["lk3"]}, BootID: "boot", Machine: node,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	space, err := n.Join(ctx, "fs", client.JoinOptions{})
	if err != nil {
		f.t.Fatal(err)
	}
	kept, err := space.Lock(ctx, "kept", client.EX)
	if err != nil {
		f.t.Fatal(err)
	}

	var worst atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			began := time.Now()
			l, err := space.Lock(ctx, "busy", client.EX)
			if err == nil {
				err = l.Unlock()
			}
			if err == nil {
				err = kept.Valid()
			}
			if err != nil && ctx.Err() == nil {
				f.t.Errorf("under load: %v", err)
				return
			}
			worst.Store(max(worst.Load(), int64(time.Since(began))))
			time.Sleep(5 * time.Millisecond)
		}
	}()
	return func() time.Duration { return time.Duration(worst.Swap(0)) }, func() {
		stop()
		<-done
		_ = n.Close()
	}
}

// startNode starts a node daemon of the release, and a job that keeps a lock. check ends the test if either has ended, or if
// no other job gets a lock.
func (f *upgraded) startNode(node string) (check func()) {
	f.t.Helper()
	dir := filepath.Join(f.dir, "run")
	command := func(name string, args ...string) *proctest.Command {
		cmd := exec.Command(filepath.Join(f.released, name), args...)
		cmd.Env = append(os.Environ(), "GULM_SOCKET="+filepath.Join(dir, "node.sock"))
		return proctest.Start(f.t, cmd)
	}
	daemon := command("gulm_noded", "--development", "--config", f.dir, "--cluster", "farm", "--name", node, "--group", "", "--run-dir", dir,
		"--servers", strings.Join([]string{f.core["lk1"], f.core["lk2"], f.core["lk3"]}, ","))
	proctest.Eventually(f.t, func() string {
		if _, err := os.Stat(filepath.Join(dir, "node.sock")); err != nil {
			return err.Error()
		}
		return ""
	})
	job := command("gulm_tool", "run", "--lock", "job", "--", "sleep", "3600")
	return func() {
		f.t.Helper()
		command("gulm_tool", "run", "--lock", "another", "--", "true").Exits(0)
		if !daemon.Running() || !job.Running() {
			f.t.Fatal("the node daemon or its job has ended")
		}
	}
}

// fails logs a node in, and expires it; the test goes on when it is fenced.
func (f *upgraded) fails(node string) {
	f.t.Helper()
	master := f.master()
	conn := f.dial(master, f.tls)
	ctx, cancel := context.WithTimeout(f.t.Context(), proctest.Deadline)
	defer cancel()
	_, err := gulmv1.NewCoreServiceClient(conn).Login(ctx, &gulmv1.LoginRequest{
		Cluster: "farm", Node: node, BootId: "boot", LoginId: []byte("0123456789abcdef"),
	})
	if err != nil {
		f.t.Fatal(err)
	}
	if _, err := gulmv1.NewAdminServiceClient(conn).ForceExpire(ctx, &gulmv1.ForceExpireRequest{Node: node, Reason: "test"}); err != nil {
		f.t.Fatal(err)
	}
	proctest.Eventually(f.t, func() string {
		s, err := f.status(master)
		if err != nil {
			return err.Error()
		}
		for _, n := range s.GetNodes() {
			if n.GetName() == node && n.GetState() == gulmv1.NodeState_NODE_STATE_FENCED {
				return ""
			}
		}
		return fmt.Sprint(s.GetNodes())
	})
}

// TestUpgrade takes a cluster of real processes from the latest release to the present program with one level more, which
// writes commands and snapshots that the release does not know: with masters of both versions, a node
// failure in between, and back once. In the end the old program is refused. A node stays with the release.
func TestUpgrade(t *testing.T) {
	f := newUpgraded(t, "fs02", "fs03", "fs04")
	f.args = append(f.args, "--development")
	names := []string{"lk1", "lk2", "lk3"}
	levels := map[string]uint32{}
	for _, name := range names {
		levels[name] = f.older
		f.launch(name, f.older)
	}
	f.master()
	checkNode := f.startNode("fs04")
	longest, end := f.work("fs01")
	defer end()
	install := func(name string, level uint32) {
		t.Helper()
		longest()
		levels[name] = level
		f.install(name, level)
		t.Logf("%s runs level %d, a lock took up to %v", name, level, longest())
	}

	install("lk1", f.newer)
	for i, master := range []string{"lk1", "lk2"} {
		for now := f.master(); now != master; now = f.master() {
			install(now, levels[now])
		}
		f.fails([]string{"fs02", "fs03"}[i])
		time.Sleep(3 * time.Second) // in which a newer master would write several commands
	}
	install("lk1", f.older)
	for _, name := range names {
		install(name, f.newer)
	}
	checkNode()

	t.Log("until the upgrade is finished, the old program can come back")
	install("lk3", f.older)
	if _, err := f.admin(f.master()).FinishUpgrade(t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "test", Level: f.newer}); err == nil || !strings.Contains(err.Error(), "upgrade lk3") {
		t.Errorf("finished although lk3 is older: %v", err)
	}
	install("lk3", f.newer)
	if _, err := f.admin(f.master()).FinishUpgrade(t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "test", Level: f.newer}); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if !f.procs[name].Running() {
			t.Errorf("%s has ended", name)
		}
	}

	t.Log("then it is refused, and says why")
	standby := f.standbys(f.master())[0]
	f.procs[standby].Signal(syscall.SIGTERM)
	f.procs[standby].Exits(ExitOK)
	f.launch(standby, f.older)
	proctest.Eventually(f.t, func() string {
		refusal := fmt.Sprintf("has level %d, the program knows level %d: install", f.newer, f.older)
		if log := f.procs[standby].Log.String(); !strings.Contains(log, refusal) {
			return "it says:\n" + log
		}
		return ""
	})
	f.procs[standby].End(syscall.SIGKILL)
	f.launch(standby, f.newer)
	f.entry(f.master(), standby, func(s *gulmv1.ServerStatus) bool { return s.GetReachable() && !s.GetLoggedOut() })
	checkNode()
}
