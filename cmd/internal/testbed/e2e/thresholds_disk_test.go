//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/servertest"
)

// Thresholds that server/internal/replica does not export.
const (
	walSegmentSize = 16 << 20
	snapshotsKept  = 2
	startIDsKept   = 200
)

// TestThresholds_DataDirectory crosses the thresholds that bound what a server keeps on its disk.
func TestThresholds_DataDirectory(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	concurrently(t, map[string]func(*testing.T){
		"log-size": crossLogSize, "bolt-size": crossBoltSize, "free-space": crossFreeSpace, "start-ids": crossStartIDs,
	})
}

// walFiles returns the number of segments in a data directory, their bytes, and the index with which the oldest begins.
func walFiles(dataDir string) (count int, size int64, first uint64) {
	paths, _ := filepath.Glob(filepath.Join(dataDir, "log.wal", "*.wal")) // the pattern is valid
	for _, path := range paths {
		var index uint64
		info, err := os.Stat(path)
		if _, bad := fmt.Sscanf(filepath.Base(path), "%d.wal", &index); err != nil || bad != nil {
			continue // it was just removed
		}
		if count++; count == 1 {
			first = index
		}
		size += info.Size()
	}
	return count, size, first
}

// waitTrimmed waits until a log has lost the entry with an index, and takes at most limit bytes.
func (c *defaultCluster) waitTrimmed(dataDir string, index uint64, limit int64) {
	c.t.Helper()
	c.wait("a trimmed log in "+dataDir, func(context.Context) error {
		if count, size, first := walFiles(dataDir); first <= index || size > limit {
			return fmt.Errorf("%d files with %d MiB, from index %d", count, size>>20, first)
		}
		return nil
	})
	if last := c.status().GetCommitIndex(); last >= servertest.ReplicaDefaultTrailingLogs {
		c.t.Fatalf("the log has had %d entries, so their number may have caused the trimming", last)
	}
}

// crossLogSize writes few and large entries, so that only their bytes can cause snapshots and trimming.
func crossLogSize(t *testing.T) {
	const kib = 64
	c := startDefaultCluster(t, localcluster.Config{ServerArgs: []string{"--log-store", servertest.ReplicaLogStoreWAL}})
	ls := c.join("n1", client.JoinOptions{})
	held := c.lockMany(ls, "before", 100)
	_, standbys := c.roles()
	standby := standbys[0]
	c.must(standby.Server().Stop(c.ctx))
	left := c.status().GetCommitIndex()
	running := []*localcluster.Machine{standbys[1]}
	master, _ := c.roles()
	if running = append(running, master); master == standbys[1] {
		t.Fatal("the master changed when a standby stopped")
	}

	written := 0
	for round := range snapshotsKept + 1 {
		before := c.status().GetCommitIndex()
		entries := servertest.ReplicaDefaultSnapshotBytes/(kib<<10) + 300 // also more than a segment
		c.appendEntries(entries, kib)
		written += entries
		for _, m := range running {
			c.wait("a snapshot for the bytes of the log", func(context.Context) error {
				if kept := snapshotIndexes(m); newestSnapshot(m) <= before || len(kept) > snapshotsKept {
					return fmt.Errorf("%s has snapshots at %v, want one after %d", m.Name, kept, before)
				}
				return nil
			})
			if count, _, first := walFiles(m.DataDir); count < round+2 || first != 1 {
				t.Fatalf("after %d MiB %s has %d segments, from index %d", written*kib>>10, m.Name, count, first)
			}
		}
	}
	c.wait("the removal of older snapshots", func(context.Context) error { // a new one is finished before the oldest goes
		if kept := snapshotIndexes(master); len(kept) != snapshotsKept {
			return fmt.Errorf("snapshots at %v, want %d", kept, snapshotsKept)
		}
		return nil
	})

	held = append(held, c.lockMany(ls, "meanwhile", 100)...)
	c.appendEntries(servertest.ReplicaDefaultMaxLog/(kib<<10)+1-written, kib)
	for _, m := range running {
		c.waitTrimmed(m.DataDir, left+1, servertest.ReplicaDefaultMaxLog)
	}
	c.start(standby)
	c.waitLog(standby, snapshotInstalled)
	c.agree()
	c.restart()
	c.checkHeld(append(held, c.makeMaster(standby, ls)...))
}

// crossBoltSize is crossLogSize for bolt. Its file does not shrink, but stops growing once the log is trimmed.
func crossBoltSize(t *testing.T) {
	const kib, mib = 64, 1024 / 64
	c := startDefaultCluster(t, localcluster.Config{Servers: []string{"lk1"}, ServerArgs: []string{"--log-store", servertest.ReplicaLogStoreBolt}})
	held := c.lockMany(c.join("n1", client.JoinOptions{}), "held", 100)
	m := c.Machine("lk1")
	snapshotAfter := func(entries int) {
		before := c.status().GetCommitIndex()
		c.appendEntries(entries, kib)
		c.wait("a snapshot for the bytes of the log", func(context.Context) error {
			if newestSnapshot(m) <= before {
				return fmt.Errorf("snapshots at %v, want one after %d", snapshotIndexes(m), before)
			}
			return nil
		})
	}
	fileSize := func() int64 {
		info, err := os.Stat(filepath.Join(m.DataDir, boltFile))
		c.must(err)
		return info.Size()
	}

	// The log is trimmed only as far as a snapshot covers it. With an early snapshot alone it would stay just below
	// its limit, and the file would have no free pages for the last entries.
	const limit = servertest.ReplicaDefaultMaxLog >> 20 * mib
	c.appendEntries(limit*3/4, kib)
	snapshotAfter(20 * mib)
	snapshotAfter(limit/4 - 20*mib)
	// The size is checked before a snapshot is made, so after two more the log has been trimmed.
	snapshotAfter(20 * mib)
	snapshotAfter(20 * mib)
	before := fileSize()
	c.appendEntries(48*mib, kib)
	if after := fileSize(); after > before+16<<20 { // bbolt's step
		t.Errorf("the file has grown from %d to %d MiB", before>>20, after>>20)
	}
	c.restart()
	c.checkHeld(held)
}

// crossFreeSpace runs a server on a file system that has little more than MinFree.
func crossFreeSpace(t *testing.T) {
	const mount = `mkdir -p "$0" && mount -t tmpfs -o size=140m,mode=700 none "$0"`
	c := newDefaultCluster(t, localcluster.Config{Servers: []string{"lk1"}, ServerArgs: []string{"--log-store", servertest.ReplicaLogStoreWAL}})
	m := c.Machine("lk1")
	if out, err := withOwnMounts(mount, m.DataDir).CombinedOutput(); err != nil {
		proctest.Missing(t, "a user namespace that may mount a tmpfs: %v: %s", err, out)
	}
	// The shell keeps the mount while the server restarts.
	server := m.ServerCommand()
	cmd := withOwnMounts(mount+` && { "$@"; "$@"; }`, append([]string{m.DataDir}, server.Args...)...)
	cmd.Env = server.Env
	shell, err := m.Start(m.Name, cmd)
	c.must(err)
	c.waitLog(m, "little space left")

	held := c.lockMany(c.join("n1", client.JoinOptions{}), "held", 100)
	c.appendEntries(3*walSegmentSize/(16<<10), 16)
	c.waitTrimmed(fmt.Sprintf("/proc/%d/root%s", shell.Pid(), m.DataDir), 1, 2*walSegmentSize)

	term := c.status().GetTerm()
	_, err = c.admin().Shutdown(c.ctx, &gulmv1.ShutdownRequest{Force: true})
	c.must(err)
	_, err = c.WaitStatus(c.ctx, "the restart", func(s *gulmv1.StatusReply) bool { return s.GetTerm() > term })
	c.must(err)
	c.checkHeld(held)
}

// withOwnMounts returns a shell that may mount file systems, which only it and its children see.
func withOwnMounts(script string, args ...string) *exec.Cmd {
	cmd := exec.Command("sh", append([]string{"-c", script}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	return cmd
}

// crossStartIDs: peers accept a disk that still lists the start that they saw last, and reject one that has started too
// often since. The remedy that they name works.
func crossStartIDs(t *testing.T) {
	c := startDefaultCluster(t, localcluster.Config{})
	held := c.lockMany(c.join("n1", client.JoinOptions{}), "held", 100)
	m := c.Machine("lk3")

	// With the start in restart, the known start is the oldest that the disk lists.
	c.startUnseen(m, startIDsKept-2)
	c.restart()
	c.startUnseen(m, 5)
	c.restart()
	if starts, listed := c.starts(m); starts <= startIDsKept || listed != startIDsKept {
		t.Fatalf("%d starts, of which %d are listed", starts, listed)
	}
	held = c.checkHeld(held)

	c.startUnseen(m, startIDsKept-1)
	c.must(c.StartServers())
	c.wait("the rejection", func(ctx context.Context) error {
		status, err := c.MasterStatus(ctx)
		if err == nil && !strings.Contains(strings.Join(status.GetRefusals(), "\n"), "too often to tell its disk from a copy") {
			err = fmt.Errorf("refusals: %q", status.GetRefusals())
		}
		return err
	})
	if c.Ready(c.ctx) == nil {
		t.Error("the rejected server votes")
	}

	m.Server().Kill()
	c.must(os.RemoveAll(m.DataDir))
	c.start(m)
	c.wait("the replacement", func(ctx context.Context) error {
		admin := c.admin()
		disk, err := admin.ReplaceServer(ctx, &gulmv1.ReplaceServerRequest{Server: m.Name})
		if err == nil {
			_, err = admin.ReplaceServer(ctx, &gulmv1.ReplaceServerRequest{Server: m.Name, Generation: disk.GetGeneration()})
		}
		return err
	})
	c.agree()
	c.checkHeld(held)
}

// startUnseen kills all servers. Then it starts one n times, and kills it each time when it has recorded the start.
func (c *defaultCluster) startUnseen(m *localcluster.Machine, n int) {
	c.t.Helper()
	before, _ := c.starts(m)
	c.waitSeen(m, before)
	for _, name := range c.Servers {
		c.Machine(name).Server().Kill()
	}
	for i := range n {
		c.start(m)
		c.must(c.Wait(c.ctx, "the start to be recorded", func(context.Context) error {
			if starts, _ := c.starts(m); starts == before+i+1 {
				return nil
			}
			if !m.Server().Running() {
				c.t.Fatalf("%s has exited at start %d", m.Name, i+1)
			}
			return errors.New("it is not")
		}))
		m.Server().Kill()
	}
}

// waitSeen waits until the other servers have recorded a start of m. Two standbys can both vote before they have met.
func (c *defaultCluster) waitSeen(m *localcluster.Machine, start int) {
	c.t.Helper()
	for _, name := range c.Servers {
		if name == m.Name {
			continue
		}
		c.wait(fmt.Sprintf("%s to see start %d of %s", name, start, m.Name), func(context.Context) error {
			text, err := os.ReadFile(filepath.Join(c.Machine(name).DataDir, "peers.json"))
			c.must(err)
			var peers map[string]struct {
				Starts int `json:"starts"`
			}
			c.must(json.Unmarshal(text, &peers))
			if seen := peers[m.Name].Starts; seen != start {
				return fmt.Errorf("it has seen start %d", seen)
			}
			return nil
		})
	}
}

// starts returns how often a server has started on its disk, and how many start IDs the disk lists.
func (c *defaultCluster) starts(m *localcluster.Machine) (starts, listed int) {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(m.DataDir, "identity.json"))
	c.must(err)
	var identity struct {
		Starts   int      `json:"starts"`
		StartIDs []string `json:"start_ids"`
	}
	c.must(json.Unmarshal(text, &identity))
	return identity.Starts, len(identity.StartIDs)
}
