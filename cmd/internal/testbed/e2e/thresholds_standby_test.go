//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/servertest"
)

// snapshotInstalled is what raft logs when it has installed a snapshot of the master.
const snapshotInstalled = "Installed remote snapshot"

// absence is a way in which a standby leaves and returns.
type absence struct {
	leave, back func(*defaultCluster, *localcluster.Machine)
}

// TestThresholds_StandbyNeedsSnapshot: a standby misses more entries than the master keeps behind a snapshot.
func TestThresholds_StandbyNeedsSnapshot(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	signal := func(s syscall.Signal) func(*defaultCluster, *localcluster.Machine) {
		return func(c *defaultCluster, m *localcluster.Machine) { c.must(m.Server().Signal(s)) }
	}
	stop := func(c *defaultCluster, m *localcluster.Machine) { c.must(m.Server().Stop(c.ctx)) }
	kill := func(_ *defaultCluster, m *localcluster.Machine) { m.Server().Kill() }
	cut := func(c *defaultCluster, m *localcluster.Machine) { c.must(m.PowerCut()) }
	start := (*defaultCluster).start

	tests := map[string]func(*testing.T){}
	for _, store := range []string{servertest.ReplicaLogStoreWAL, servertest.ReplicaLogStoreBolt} {
		for name, a := range map[string]absence{
			"stopped":      {stop, start},
			"killed":       {kill, start},
			"paused":       {signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
			"power-cycled": {cut, start},
			"transfer":     {stop, func(c *defaultCluster, m *localcluster.Machine) { c.killDuringTransfer(m); c.start(m) }},
		} {
			tests[store+"/"+name] = func(t *testing.T) {
				standbyNeedsSnapshot(startDefaultCluster(t, localcluster.Config{ServerArgs: []string{"--log-store", store}}), a)
			}
		}
	}
	concurrently(t, tests)
}

func standbyNeedsSnapshot(c *defaultCluster, a absence) {
	ls := c.join("n1", client.JoinOptions{})
	held := c.lockMany(ls, "before", 200)
	c.agree()
	_, standbys := c.roles()
	standby := standbys[0]
	a.leave(c, standby)

	// The standby learns of these changes only from the snapshot, which has several MiB.
	c.must(c.each(100, func(i int) error { return held[i].UnlockWait(c.ctx) }))
	held = append(held[100:], c.lockMany(ls, "meanwhile", 20_000)...)
	// The standby may still get requests that the master has filled before it trims its log.
	const inFlight = 2 * servertest.ReplicaDefaultMaxAppendEntries
	c.snapshotAfter(c.status().GetCommitIndex()+inFlight+servertest.ReplicaDefaultTrailingLogs, func(n int) { c.appendEntries(n, 0) })
	held = append(held, c.lockMany(ls, "after", 100)...)

	a.back(c, standby)
	c.waitLog(standby, snapshotInstalled)
	c.agree()
	standby.Server().Kill()
	c.start(standby)
	c.agree()

	held = append(held, c.makeMaster(standby, ls)...)
	c.checkHeld(held)
}

// snapshotAfter has fill append small entries until every running server has a snapshot beyond an index. A server makes one
// when its timer finds SnapshotThreshold new entries.
func (c *defaultCluster) snapshotAfter(index uint64, fill func(entries int)) {
	c.t.Helper()
	for _, name := range c.Servers {
		m := c.Machine(name)
		if stat, err := host.Process(m.Server().Pid()); err != nil || !m.Server().Running() || stat.State == 'T' {
			continue
		}
		for had := newestSnapshot(m); had <= index; had = newestSnapshot(m) {
			if due, have := max(index, had+servertest.ReplicaDefaultSnapshotThreshold)+1, c.status().GetCommitIndex(); have < due {
				fill(int(due - have))
			}
			c.wait("a snapshot of "+name, func(context.Context) error {
				if newestSnapshot(m) == had {
					return fmt.Errorf("the newest has the index %d", had)
				}
				return nil
			})
		}
	}
}

// makeMaster lets a server and only one other commit new locks, which it returns. Then that other one is killed and the third
// starts. The third lacks the locks, so the given server has to win the election.
func (c *defaultCluster) makeMaster(m *localcluster.Machine, ls *client.Lockspace) []*client.Lock {
	c.t.Helper()
	partner, standbys := c.roles()
	if partner == m {
		partner = standbys[0]
	}
	third := standbys[0]
	if third == m || third == partner {
		third = standbys[1]
	}
	third.Server().Kill()
	locks := c.lockMany(ls, "quorum", 10)
	partner.Server().Kill()
	c.start(third)
	if master := c.status().GetServer(); master != m.Name {
		c.t.Fatalf("%s is master, want %s", master, m.Name)
	}
	return locks
}

// killDuringTransfer starts a server and kills it when it has written a part of a snapshot. inotify signals the server
// itself at each change of its files, so the moment does not depend on when this process gets a CPU.
func (c *defaultCluster) killDuringTransfer(m *localcluster.Machine) {
	c.t.Helper()
	server := m.ServerCommand()
	cmd := exec.Command("sh", append([]string{"-c", `kill -STOP $$ && exec "$@"`, "sh"}, server.Args...)...)
	cmd.Env = server.Env
	p, err := m.Start(m.Name, cmd)
	c.must(err)
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	c.must(err)
	defer func() { _ = unix.Close(fd) }()
	for _, set := range [][2]int{{unix.F_SETOWN, p.Pid()}, {unix.F_SETSIG, int(unix.SIGSTOP)}, {unix.F_SETFL, unix.O_ASYNC | unix.O_NONBLOCK}} {
		_, err := unix.FcntlInt(uintptr(fd), set[0], set[1])
		c.must(err)
	}

	snapshots := filepath.Join(m.DataDir, "snapshots")
	c.must(c.Wait(c.ctx, "a part of a snapshot", func(context.Context) error {
		if stat, err := host.Process(p.Pid()); err != nil || stat.State != 'T' {
			if !p.Running() {
				c.t.Fatalf("%s has exited", m.Name)
			}
			return errors.New("the server has not written to it")
		}
		unfinished, _ := filepath.Glob(filepath.Join(snapshots, "*.tmp")) // the pattern is valid
		for _, dir := range append(unfinished, snapshots) {
			if info, err := os.Stat(filepath.Join(dir, "state.bin")); err == nil && info.Size() > 0 {
				return nil
			}
			_, err := unix.InotifyAddWatch(fd, dir, unix.IN_CREATE|unix.IN_MODIFY)
			c.must(err)
		}
		_, _ = unix.Read(fd, make([]byte, 1<<16)) // an event that equals the last unread one would send no signal
		c.must(p.Signal(syscall.SIGCONT))
		return errors.New("it has none yet")
	}))
	p.Kill()
	if newestSnapshot(m) != 0 || strings.Contains(p.Log(), snapshotInstalled) {
		c.t.Fatalf("%s was killed after the transfer", m.Name)
	}
}
