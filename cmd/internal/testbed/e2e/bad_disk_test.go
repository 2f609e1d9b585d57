//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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

// Two stories of lock servers with one bad disk, told with real processes. Each once gave one exclusive
// lock to two nodes. Run them with -count=20 after changes to server/internal/replica: how the disk is bad is
// chosen at random.

// voteFile has a server's term and vote, logFolder or boltFile its log.
const (
	voteFile  = "vote"
	logFolder = "log.wal"
	boltFile  = "log.bolt"
)

// badDiskFarm has two nodes, whose writes under one exclusive lock are watched.
type badDiskFarm struct {
	*testbed.Cluster
	nodes []*writer

	mu    sync.Mutex
	owner *writer // the last one that was granted the lock
	token uint64
}

// writer is a node that takes the lock when it wants to write, and keeps it as long as it does.
type writer struct {
	farm *badDiskFarm
	name string
	boot int

	// Guarded by farm.mu.
	wants bool
	holds bool
	lives int // how often it has logged in
}

func newBadDiskFarm(t *testing.T) *badDiskFarm {
	t.Helper()
	return &badDiskFarm{Cluster: newCluster(t, localcluster.Config{Nodes: []string{"fs01", "fs02"}})}
}

func (f *badDiskFarm) dataDir(name string) string { return f.Machine(name).DataDir }

// logEnd returns the newest file of a server's log and where its contents end.
func (f *badDiskFarm) logEnd(name string) (path string, end int) {
	f.T.Helper()
	files, err := filepath.Glob(filepath.Join(f.dataDir(name), logFolder, "*.wal"))
	if err != nil {
		f.T.Fatal(err)
	}
	for _, file := range files { // sorted by age
		data, err := os.ReadFile(file)
		if err != nil {
			f.T.Fatal(err)
		}
		if used := len(bytes.TrimRight(data, "\x00")); used > 0 {
			path, end = file, used
		}
	}
	return path, end
}

// forgetSince replaces the end of a server's log by zeros, as a disk leaves it that has reported writes
// as done which it had not made.
func (f *badDiskFarm) forgetSince(name, path string, end int) {
	f.T.Helper()
	newest, used := f.logEnd(name)
	if newest != path || used <= end {
		f.T.Fatalf("log of %s: %d bytes in %s, before %d in %s", name, used, newest, end, path)
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		f.T.Fatal(err)
	}
	if _, err := file.WriteAt(make([]byte, used-end), int64(end)); err != nil {
		f.T.Fatal(err)
	}
	if err := file.Close(); err != nil {
		f.T.Fatal(err)
	}
}

// copyLog returns the files of a server's log.
func (f *badDiskFarm) copyLog(name string) map[string][]byte {
	f.T.Helper()
	files, err := filepath.Glob(filepath.Join(f.dataDir(name), logFolder, "*"))
	if err != nil {
		f.T.Fatal(err)
	}
	if localcluster.LogStore() == servertest.ReplicaLogStoreBolt {
		// Its pages fit together only while the server does not write.
		files = []string{filepath.Join(f.dataDir(name), boltFile)}
		f.Procs[name].Signal(syscall.SIGSTOP)
		defer f.Procs[name].Signal(syscall.SIGCONT)
	}
	log := map[string][]byte{}
	for _, file := range files {
		if log[file], err = os.ReadFile(file); err != nil {
			f.T.Fatal(err)
		}
	}
	return log
}

// spoilVote puts an older term and vote in the place of a server's own, or damages or deletes them.
func (f *badDiskFarm) spoilVote(name string, older []byte) {
	f.T.Helper()
	path := filepath.Join(f.dataDir(name), voteFile)
	var err error
	switch rand.IntN(3) {
	case 0:
		f.T.Log("term and vote are older")
		err = os.WriteFile(path, older, 0o600)
	case 1:
		f.T.Log("term and vote are zeros")
		err = os.WriteFile(path, make([]byte, len(older)), 0o600)
	default:
		f.T.Log("term and vote are gone")
		err = os.Remove(path)
	}
	if err != nil {
		f.T.Fatal(err)
	}
}

// boot starts the nodes.
func (f *badDiskFarm) boot() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	f.T.Cleanup(func() {
		cancel()
		running.Wait()
	})
	for _, name := range []string{"fs01", "fs02"} {
		w := &writer{farm: f, name: name}
		f.nodes = append(f.nodes, w)
		running.Go(func() {
			for ctx.Err() == nil {
				w.live(ctx)
			}
		})
	}
}

// live is one boot of a node: it ends when the servers have expired it.
func (w *writer) live(ctx context.Context) {
	w.boot++
	cfg := w.farm.Machine(w.name).ClientConfig()
	cfg.BootID = fmt.Sprintf("%s-%d", w.name, w.boot)
	n, err := client.Dial(ctx, cfg)
	if err != nil {
		w.farm.T.Logf("%s: login: %v", w.name, err)
		time.Sleep(100 * time.Millisecond)
		return
	}
	defer func() { _ = n.Close() }()
	w.farm.mu.Lock()
	w.lives++
	w.farm.mu.Unlock()

	ls, err := n.Join(ctx, "fs", client.JoinOptions{})
	for err == nil {
		if !w.read(&w.wants) {
			time.Sleep(time.Millisecond)
			err = errors.Join(n.Err(), ctx.Err())
			continue
		}
		var l *client.Lock
		if l, err = ls.Lock(ctx, "x", client.EX); err == nil {
			w.use(ctx, l)
			err = l.UnlockWait(ctx)
		}
		if err != nil && n.Err() == nil && ctx.Err() == nil { // in doubt
			time.Sleep(50 * time.Millisecond)
			err = nil
		}
	}
	if ctx.Err() == nil && !errors.Is(err, client.ErrNodeExpired) {
		w.farm.T.Logf("%s: session ended: %v", w.name, err)
	}
}

func (w *writer) read(flag *bool) bool {
	w.farm.mu.Lock()
	defer w.farm.mu.Unlock()
	return *flag
}

// use writes whenever the lock is valid, until the node does not want it any more or has lost it.
func (w *writer) use(ctx context.Context, l *client.Lock) {
	f := w.farm
	for first := true; ctx.Err() == nil; first = false {
		f.mu.Lock()
		valid := l.Valid() == nil
		switch {
		case valid && first:
			if l.Token() <= f.token {
				f.T.Errorf("%s got the lock with token %d after %d", w.name, l.Token(), f.token)
			}
			f.owner, f.token = w, l.Token()
		case valid && f.owner != w:
			f.T.Errorf("%s writes under its lock, which %s was granted meanwhile", w.name, f.owner.name)
		}
		w.holds = valid
		done := !w.wants || l.Lockspace().Node().Err() != nil
		f.mu.Unlock()
		if done {
			break
		}
		time.Sleep(time.Millisecond)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	w.holds = false
}

// want says which nodes want the lock.
func (f *badDiskFarm) want(nodes ...*writer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.nodes {
		w.wants = slices.Contains(nodes, w)
	}
}

// get lets one node have the lock, or none with nil, and waits until it is so. Servers that have ended
// by themselves are started again, as a service manager does.
func (f *badDiskFarm) get(node *writer) {
	f.T.Helper()
	f.want(node)
	proctest.Eventually(f.T, func() string {
		f.restartEnded()
		for _, w := range f.nodes {
			if w.read(&w.holds) != (w == node) {
				return fmt.Sprintf("holds the lock: %v %v", w.name, w != node)
			}
		}
		return ""
	})
}

func (f *badDiskFarm) restartEnded() {
	for name, p := range f.Procs {
		if !p.Running() {
			f.T.Logf("%s has ended by itself:\n%s", name, p.Log)
			f.StartServer(name)
		}
	}
}

// checkService fails the test unless all servers agree on a master and both nodes get the lock.
func (f *badDiskFarm) checkService() {
	f.T.Helper()
	for _, w := range f.nodes {
		f.get(w)
	}
	f.Master()
	f.get(nil)
}

// startAll starts all servers and nodes, and returns the master and the standbys.
func (f *badDiskFarm) startAll() (master, standby, other string) {
	f.T.Helper()
	master = f.StartServers()
	f.boot()
	f.checkService()
	return master, f.Standbys(master)[0], f.Standbys(master)[1]
}

// returns are the times after which the server with the good disk is back: before the others may go on
// without it, and long after that.
var returns = map[string]time.Duration{"soon": time.Second, "late": 15 * time.Second}

// TestBadDisk_endOfLog: a lock is granted while one standby is cut off. The other two servers lose
// power, and the disk of the standby has forgotten the grant.
func TestBadDisk_endOfLog(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	for when, after := range returns {
		t.Run("good disk back "+when, func(t *testing.T) {
			t.Parallel()
			f := newBadDiskFarm(t)
			master, witness, cut := f.startAll()
			holder, rival := f.nodes[0], f.nodes[1]

			f.Procs[cut].Signal(syscall.SIGSTOP)
			f.get(rival)
			f.get(nil)
			path, end := f.logEnd(witness)
			older := f.copyLog(witness)
			f.get(holder)

			f.PowerCut(master)
			f.PowerCut(witness)
			if localcluster.LogStore() == servertest.ReplicaLogStoreWAL && rand.IntN(2) == 0 {
				t.Log("the log has lost its end")
				f.forgetSince(witness, path, end)
			} else {
				t.Log("the log is older")
				for file, data := range older {
					if err := os.WriteFile(file, data, 0o600); err != nil {
						t.Fatal(err)
					}
				}
			}
			f.StartServer(witness)
			f.Procs[cut].Signal(syscall.SIGCONT)
			f.want(holder, rival)
			time.Sleep(after)
			f.StartServer(master)

			f.checkService()
			f.checkLives(holder)
		})
	}
}

// TestBadDisk_olderVote: a standby loses power and has an older term and vote. It once helped to elect a
// second master in the same term.
func TestBadDisk_olderVote(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	for when, after := range returns {
		t.Run("good disk back "+when, func(t *testing.T) {
			t.Parallel()
			f := newBadDiskFarm(t)
			first, a, b := f.startAll()
			holder, rival := f.nodes[0], f.nodes[1]

			t.Log("the disks of the standbys are copied in an early term")
			old := map[string][]byte{}
			for _, name := range []string{a, b} {
				f.Kill(name)
				data, err := os.ReadFile(filepath.Join(f.dataDir(name), voteFile))
				if err != nil {
					t.Fatal(err)
				}
				old[name] = data
				f.StartServer(name)
				f.Master()
			}

			t.Log("a term begins of which one server does not know")
			f.Procs[first].Signal(syscall.SIGSTOP)
			f.get(rival)
			f.get(nil)
			f.get(holder)
			master, bad := f.masterOf(a, b), a
			if bad == master {
				bad = b
			}

			t.Log("it ends with an entry that only its master has")
			f.Procs[bad].Signal(syscall.SIGSTOP)
			f.want(holder, rival)
			time.Sleep(200 * time.Millisecond)
			f.Kill(master)
			f.PowerCut(bad)
			f.spoilVote(bad, old[bad])
			f.StartServer(bad)
			f.Procs[first].Signal(syscall.SIGCONT)
			time.Sleep(after)
			f.StartServer(master)

			f.checkService()
			f.checkLives(holder)
		})
	}
}

// masterOf returns which of two servers is the master.
func (f *badDiskFarm) masterOf(a, b string) string {
	f.T.Helper()
	master := ""
	proctest.Eventually(f.T, func() string {
		for _, name := range []string{a, b} {
			s, err := f.Status(name)
			if err != nil {
				return err.Error()
			}
			if s.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER {
				master = name
				return ""
			}
		}
		return "no master"
	})
	return master
}

// checkLives fails the test if the node with the lock was fenced although no log entry was lost.
func (f *badDiskFarm) checkLives(holder *writer) {
	f.T.Helper()
	for _, p := range f.Procs {
		if strings.Contains(p.Log.String(), "possible log loss: committed") {
			f.T.Log("the servers went on in doubt")
			return
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if holder.lives != 1 {
		f.T.Errorf("%s has logged in %d times", holder.name, holder.lives)
	}
}
