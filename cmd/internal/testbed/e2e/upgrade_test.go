//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/servertest"
)

// upgraded is a farm whose servers run the program of a release, or a newer one.
type upgraded struct {
	*testbed.Cluster
	// released and next are the two versions' lock_gulmd, older and newer their levels.
	released, next string
	older, newer   uint32
}

// newUpgraded builds the latest release. The newer version is the present one, or, while that has no level of its own, the one
// with the next level. Node daemons and gulm_tool are those of the release.
func newUpgraded(t *testing.T, nodes ...string) *upgraded {
	t.Helper()
	from := proctest.LatestRelease(t, root)
	f := &upgraded{older: from.Level, newer: servertest.CodecNewest, next: binary(t, localcluster.ServerBinary)}
	source, bin := from.Source(t, binDir), t.TempDir() // tests that call this do not run in parallel
	f.Cluster = newCluster(t, localcluster.Config{Nodes: nodes})
	f.Must(goBuild(source, bin, "./cmd/lock_gulmd", "./cmd/gulm_noded", "./cmd/gulm_tool"))
	for _, name := range []string{"gulm_noded", "gulm_tool"} {
		f.Binaries[name] = filepath.Join(bin, name)
	}
	f.released = filepath.Join(bin, "lock_gulmd")
	if f.newer == f.older {
		f.newer, f.next = 1000, nextServer(t)
	}
	return f
}

// launch runs a server with the binary of a level.
func (f *upgraded) launch(name string, level uint32) {
	f.T.Helper()
	f.Machine(name).ServerBinary = f.released
	if level == f.newer {
		f.Machine(name).ServerBinary = f.next
	}
	f.StartServer(name)
}

// install stops a server cleanly and starts it with the program of a level.
func (f *upgraded) install(name string, level uint32) {
	f.T.Helper()
	f.Stop(name)
	f.launch(name, level)
	proctest.Eventually(f.T, func() string {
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
	f.WaitServer(f.Master(), name, func(s *gulmv1.ServerStatus) bool { return s.GetReachable() && !s.GetLoggedOut() })
}

// upgrade asks the master how far the upgrade is.
func (f *upgraded) upgrade() (*gulmv1.UpgradeReply, error) {
	ctx, cancel := context.WithTimeout(f.T.Context(), 5*time.Second)
	defer cancel()
	return f.Admin(f.Master()).Upgrade(ctx, &gulmv1.UpgradeRequest{})
}

// work locks and unlocks until end is called. longest returns the longest time that this took since
// the last call.
func (f *upgraded) work(node string) (longest func() time.Duration, end func()) {
	f.T.Helper()
	ctx, stop := context.WithCancel(context.Background())
	n := f.Login(node)
	space, err := n.Join(ctx, "fs", client.JoinOptions{})
	if err != nil {
		f.T.Fatal(err)
	}
	kept, err := space.Lock(ctx, "kept", client.EX)
	if err != nil {
		f.T.Fatal(err)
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
				f.T.Errorf("under load: %v", err)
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
	f.T.Helper()
	command := func(name string, args ...string) *proctest.Command {
		return proctest.Start(f.T, f.Machine(node).Command(name, args...))
	}
	daemon := f.StartNode(node)
	job := command("gulm_tool", "run", "--lock", "job", "--", "sleep", "3600")
	return func() {
		f.T.Helper()
		command("gulm_tool", "run", "--lock", "another", "--", "true").Exits(0)
		if !daemon.Running() || !job.Running() {
			f.T.Fatal("the node daemon or its job has ended")
		}
	}
}

// TestUpgrade takes a cluster of real processes from the latest release to a version with a higher level: with masters
// of both versions, a node failure in between, and a rollback of all servers. In the end the old program is refused. A node stays with the release.
func TestUpgrade(t *testing.T) {
	proctest.Long(t)
	f := newUpgraded(t, "fs01", "fs02", "fs03", "fs04")
	names := []string{"lk1", "lk2", "lk3"}
	levels := map[string]uint32{}
	for _, name := range names {
		levels[name] = f.older
		f.launch(name, f.older)
	}
	f.Master()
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
		for now := f.Master(); now != master; now = f.Master() {
			install(now, levels[now])
		}
		f.FailNode(f.Master(), []string{"fs02", "fs03"}[i])
		time.Sleep(3 * time.Second) // in which a newer master would write several commands
	}
	install("lk2", f.newer)
	install("lk3", f.newer)
	checkNode()

	t.Log("until the upgrade is finished, the old program can come back")
	for _, name := range names {
		install(name, f.older)
	}
	checkNode()
	install("lk1", f.newer)
	install("lk2", f.newer)
	if _, err := f.Admin(f.Master()).FinishUpgrade(t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "test", Level: f.newer}); err == nil || !strings.Contains(err.Error(), "upgrade lk3") {
		t.Errorf("finished although lk3 is older: %v", err)
	}
	install("lk3", f.newer)
	if _, err := f.Admin(f.Master()).FinishUpgrade(t.Context(), &gulmv1.FinishUpgradeRequest{Operator: "test", Level: f.newer}); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if !f.Procs[name].Running() {
			t.Errorf("%s has ended", name)
		}
	}

	t.Log("then it is refused, and says why")
	standby := f.Standbys(f.Master())[0]
	f.Stop(standby)
	f.launch(standby, f.older)
	f.WaitLog(f.Procs[standby], fmt.Sprintf("has level %d, this binary supports level %d: install", f.newer, f.older))
	f.Procs[standby].End(syscall.SIGKILL)
	f.launch(standby, f.newer)
	f.WaitServer(f.Master(), standby, func(s *gulmv1.ServerStatus) bool { return s.GetReachable() && !s.GetLoggedOut() })
	checkNode()
}
