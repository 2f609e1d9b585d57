//go:build e2e

package replica

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
)

// acknowledged is what a traced server has reported as durable so far.
type acknowledged struct {
	Term     uint64 // in which it has voted
	Commands []string
	// Files are paths below the machine's directory, and whether each exists.
	Files map[string]bool
}

func machineConfig(t *testing.T, dir, store string) Config {
	cfg := realConfig(t, filepath.Join(dir, "machine/lib/data"), store)
	cfg.MarkDir, cfg.MembershipDir = "", filepath.Join(dir, "machine/etc/membership")
	cfg.hooks.segmentSize, cfg.TrailingLogs, cfg.MaxInFlight = 4<<10, 2, 1
	return cfg
}

// asLeader runs f on a lone server that has applied its log.
func asLeader(t *testing.T, cfg Config, f func(*Replica, *tape)) {
	t.Helper()
	m := &tape{}
	r, err := Open(cfg, m)
	must(t, err)
	defer func() { must(t, r.Close(t.Context())) }()
	(&cluster{t: t, members: map[string]*member{cfg.Server: {r: r}}}).leader()
	f(r, m)
}

// serveTraced takes a lone server through bootstrap, elections, segment rotation, snapshots, compaction and a switch of the store.
func serveTraced(t *testing.T, dir, store string) {
	acked := acknowledged{Files: map[string]bool{}}
	publish := func() {
		b, err := json.Marshal(acked)
		must(t, errors.Join(err, os.WriteFile(dir+"/next", b, 0o600), os.Rename(dir+"/next", dir+"/acked")))
	}
	commit := func(r *Replica, n int) {
		acked.Term = r.Status().Term
		publish()
		for range n {
			command := fmt.Sprintf("%-1500d", len(acked.Commands))
			(&cluster{t: t}).propose(&member{r: r}, command)
			acked.Commands = append(acked.Commands, command)
			publish()
		}
	}
	snapshot := func(r *Replica) string {
		must(t, r.raft.Snapshot().Error())
		name, _, err := r.disk.NewestSnapshot()
		must(t, err)
		return name
	}
	publish()
	asLeader(t, machineConfig(t, dir, store), func(r *Replica, _ *tape) {
		acked.Files["etc/membership/"], acked.Files["lib/data/"+disk.IdentityFile] = true, true
		commit(r, 4)
		older := snapshot(r)
		commit(r, 1)
		acked.Files["lib/data/snapshots/"+snapshot(r)+"/state.bin"] = true
		publish()
		must(t, r.disk.Drop(older))
		acked.Files["lib/data/snapshots/"+older+"/"] = false
		publish()
	})
	asLeader(t, machineConfig(t, dir, disk.OtherStore(store)), func(r *Replica, _ *tape) { commit(r, 1) })
}

// checkRestart starts a server on what a power loss has left.
func checkRestart(t *testing.T, store string, left map[string][]byte, acked acknowledged) {
	for path, want := range acked.Files {
		if _, exists := left[path]; exists != want {
			t.Errorf("%s exists: %v", path, exists)
		}
	}
	dir := replicatest.MemoryDir(t)
	for path, content := range left {
		path = dir + "/machine/" + path
		if must(t, os.MkdirAll(filepath.Dir(path), 0o700)); !strings.HasSuffix(path, "/") {
			must(t, os.WriteFile(path, content, 0o600))
		}
	}
	cfg := machineConfig(t, dir, store)
	if !disk.HasLog(cfg.Dir, store) {
		cfg.LogStore = disk.OtherStore(store)
	}
	cfg.hooks.faults = func(d *disk.Disk) { // before the start repairs anything
		if m, err := d.ReadMark(); err != nil || m.Term < acked.Term || m.VoteTerm < acked.Term {
			t.Errorf("term %d and a vote in term %d (%v), but it has voted in term %d", m.Term, m.VoteTerm, err, acked.Term)
		}
	}
	asLeader(t, cfg, func(_ *Replica, m *tape) {
		if got := m.got(); !slices.Equal(got[:min(len(got), len(acked.Commands))], acked.Commands) {
			t.Errorf("the machine holds %.2q, acknowledged were %.2q", got, acked.Commands)
		}
	})
}

// Only what a real system call has synced survives here. The power fails before each of these calls, and at the end.
func TestRealSyncs_PrecedeAcknowledgements(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, store string) {
		if dir := os.Getenv(tracedDir); dir != "" {
			synctest.Test(t, func(t *testing.T) { serveTraced(t, dir, store) })
			return
		}
		dir, tree := replicatest.MemoryDir(t), syncedTree{t, map[uint64]*syncedInode{}}
		must(t, os.Mkdir(dir+"/machine", 0o700))
		type loss struct {
			when  string
			left  map[string][]byte
			acked acknowledged
		}
		var losses []loss
		losePower := func(when string) {
			var acked acknowledged
			b, err := os.ReadFile(dir + "/acked")
			must(t, errors.Join(err, json.Unmarshal(b, &acked)))
			for _, keepNames := range []bool{false, true} {
				left := tree.afterPowerLoss(dir+"/machine", keepNames)
				// Of two equal outcomes the later one has more to prove.
				losses = slices.DeleteFunc(losses, func(l loss) bool { return maps.EqualFunc(l.left, left, bytes.Equal) })
				losses = append(losses, loss{fmt.Sprintf("%s, names kept: %v", when, keepNames), left, acked})
			}
		}
		traceSyncs(t, dir, func(link string) {
			path, err := os.Readlink(link)
			must(t, err)
			losePower("before a sync of " + filepath.Base(path))
			tree.sync(link)
		})
		losePower("at the end")
		if n := len(losses[len(losses)-1].acked.Commands); n != 6 {
			t.Fatalf("the traced server has acknowledged %d commands", n)
		}
		for _, l := range losses {
			t.Run(l.when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkRestart(t, store, l.left, l.acked) })
			})
		}
	})
}

// A killed process leaves changes in the page cache. The next one acknowledges them without writing them again.
func TestRealSyncs_StartSyncsWhatItFinds(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, store string) {
		if dir := os.Getenv(tracedDir); dir != "" {
			cfg := realConfig(t, dir, store).withDefaults()
			d, err := disk.Open(cfg.forDisk(), link.NewRaftLogger(cfg.Log))
			must(t, err)
			must(t, d.Close())
			return
		}
		dir := replicatest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) { write(t, realConfig(t, dir, store), "a") })
		unsynced := []string{filepath.Base(dir), disk.VoteFile, disk.SnapFolder, disk.LogPath("", store)}
		if store == LogStoreWAL {
			unsynced = append(unsynced, storage.WalKeysFile, storage.SegmentPath("", 1))
		}
		traceSyncs(t, dir, func(link string) {
			path, err := os.Readlink(link)
			must(t, err)
			unsynced = slices.DeleteFunc(unsynced, func(name string) bool { return name == filepath.Base(path) })
		})
		if len(unsynced) > 0 {
			t.Errorf("not synced: %q", unsynced)
		}
	})
}
