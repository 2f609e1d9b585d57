//go:build e2e

package lockserver

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/servertest"
)

// TestPowerCut_ForgottenLock: a lock is known to two servers of three. Both lose power, the
// log of one loses its end, the other one is still down. The two that run must not elect a
// master that does not know of the lock.
func TestPowerCut_ForgottenLock(t *testing.T) {
	f := newFarm(t, localcluster.Config{ServerArgs: quickElections})
	master := f.StartServers()
	witness, cut := f.Standbys(master)[0], f.Standbys(master)[1]

	t.Logf("%s is cut off, then a node takes a lock", cut)
	f.Procs[cut].Signal(syscall.SIGSTOP)
	cfg := f.Machine("fs01").ClientConfig()
	cfg.Servers = []string{f.Machine(master).Core, f.Machine(witness).Core, f.Machine(cut).Core}
	node, err := client.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	space, err := node.Join(t.Context(), "fs", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	forget := f.logBeforeNow(witness)
	if _, err := space.Lock(t.Context(), "x", client.EX); err != nil {
		t.Fatal(err)
	}

	t.Logf("%s and %s lose power, the disk of %s loses the end of its log", master, witness, witness)
	f.PowerCut(master)
	f.PowerCut(witness)
	forget()
	f.StartServer(witness)
	f.Procs[cut].Signal(syscall.SIGCONT)
	proctest.Eventually(f.T, func() string {
		for _, name := range []string{witness, cut} {
			if s, err := f.Status(name); err == nil && strings.Contains(strings.Join(s.GetWaitingFor(), "\n"), "an answer of lock server "+master) {
				return ""
			}
		}
		return "no server waits for " + master
	})

	t.Logf("%s is back", master)
	f.StartServer(master)
	s, err := f.Status(f.Master())
	if err != nil || s.GetLocks() != 1 {
		t.Errorf("%d locks are known, want 1: %v", s.GetLocks(), err)
	}
	if err := node.Logout(t.Context()); err != nil {
		t.Error(err)
	}
}

// logBeforeNow returns what makes a stopped server's log forget the write that comes next.
func (f *farm) logBeforeNow(name string) (forget func()) {
	f.T.Helper()
	dir := f.Machine(name).DataDir
	if localcluster.LogStore() == servertest.ReplicaLogStoreWAL {
		return func() { zeroEnd(f.T, filepath.Join(dir, "log.wal"), 300) }
	}
	// The pages of a bolt file fit together only while the server does not write.
	f.Procs[name].Signal(syscall.SIGSTOP)
	older, err := os.ReadFile(filepath.Join(dir, "log.bolt"))
	f.Procs[name].Signal(syscall.SIGCONT)
	f.Must(err)
	return func() { f.Must(os.WriteFile(filepath.Join(dir, "log.bolt"), older, 0o600)) }
}

// zeroEnd overwrites the last n bytes that the newest file of a log has, apart from the
// zeros with which it may end.
func zeroEnd(t testing.TB, dir string, n int) {
	t.Helper()
	var newest string
	var at time.Time
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || !strings.HasPrefix(e.Name(), "0") {
			return err
		}
		info, err := e.Info()
		if err == nil && info.ModTime().After(at) {
			newest, at = path, info.ModTime()
		}
		return err
	})
	if err != nil || newest == "" {
		t.Fatalf("%s has no file of entries: %v", dir, err)
	}

	file, err := os.OpenFile(newest, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(newest)
	if err != nil {
		t.Fatal(err)
	}
	end := len(bytes.TrimRight(b, "\x00"))
	_, err = file.WriteAt(make([]byte, n), int64(end-n))
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
}
