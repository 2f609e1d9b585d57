//go:build e2e

package replica

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
)

// onEachFileStore runs a test with each store that keeps files.
func onEachFileStore(t *testing.T, test func(t *testing.T, store string)) {
	t.Helper()
	for _, store := range []string{LogStoreWAL, LogStoreBolt} {
		t.Run(store, func(t *testing.T) { test(t, store) })
	}
}

// serves starts the server with a store. It must be trusted, hold the commands of newUsedServer, and have no other log.
func (s *usedServer) serves(store string) {
	s.t.Helper()
	s.store = store
	held, doubted := s.run(func(r *Replica) {
		if r.LogStore() != store {
			s.t.Errorf("the store is %s", r.LogStore())
		}
	})
	if got := fmt.Sprint(held); got != "[command a command b command c command d command e]" || doubted {
		s.t.Errorf("with %s the machine holds %s, doubtful: %v", store, got, doubted)
	}
	if _, err := os.Stat(filepath.Join(s.dir, disk.SwitchFile)); err == nil || disk.HasLog(s.dir, disk.OtherStore(store)) {
		s.t.Errorf("with %s another log remains", store)
	}
}

func TestSwitchStore(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, from string) {
		s := newUsedServerOn(t, "lk1", from)
		for _, store := range []string{disk.OtherStore(from), disk.OtherStore(from), from} {
			s.serves(store)
		}
	})
}

// switched returns the directory right after a switch, before the new log has got an entry.
func (s *usedServer) switched(to string) folderOf {
	s.t.Helper()
	s.now.write(s.t, s.dir)
	cfg := Config{Dir: s.dir, LogStore: to, hooks: hooks{segmentSize: 64 << 10}}.withDefaults()
	d, err := disk.Open(cfg.forDisk(), link.NewRaftLogger(cfg.Log))
	must(s.t, err)
	must(s.t, errors.Join(d.SwitchStore(cfg.forDisk()), d.Close()))
	return readFolder(s.t, s.dir)
}

func TestSwitchStore_Interrupted(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, from string) {
		s, to := newUsedServerOn(t, "lk1", from), disk.OtherStore(from)
		after := s.switched(to)
		both, copying, removing := s.now.clone(), s.now.clone(), after.clone()
		maps.Copy(both, after)
		copying[disk.SwitchFile], removing[disk.SwitchFile+"/keys"] = []byte("half"), nil
		for _, f := range []folderOf{copying, both, removing} {
			for _, store := range []string{from, to} {
				f.write(t, s.dir)
				s.mark.write(t, s.marks)
				s.serves(store)
			}
		}
	})
}

// A log that someone has put back must not replace the newer one.
func TestSwitchStore_TwoDifferentLogs(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, from string) {
		s := newUsedServerOn(t, "lk1", from)
		s.serves(disk.OtherStore(from))
		f := readFolder(t, s.dir)
		f.replace(disk.LogPath("", from), s.now)
		f.write(t, s.dir)
		for _, s.store = range []string{from, disk.OtherStore(from)} {
			if _, err := Open(s.config(&countingHandler{}), &tape{}); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "are different logs") {
				t.Errorf("opened with %v", err)
			}
		}
		must(t, os.RemoveAll(disk.LogPath(s.dir, from)))
		s.serves(from)
	})
}

// Damage is neither copied nor forgotten.
func TestSwitchStore_DamagedLog(t *testing.T) {
	s := newUsedServer(t, "lk1")
	segment, _ := s.now.segment(t)
	s.store = LogStoreBolt

	f := s.now.clone()
	f.flip(t, segment, "command c")
	f.write(t, s.dir)
	if _, err := Open(s.config(&countingHandler{}), &tape{}); !errors.Is(err, ErrDamaged) || disk.HasLog(s.dir, LogStoreBolt) || !disk.HasLog(s.dir, LogStoreWAL) {
		t.Errorf("opened with %v", err)
	}

	f = s.now.clone()
	f.flip(t, segment, "command e")
	f.write(t, s.dir)
	s.mark.write(t, s.marks)
	if held, doubted := s.run(nil); len(held) != 4 || !doubted || !disk.HasLog(s.dir, LogStoreBolt) {
		t.Errorf("the machine holds %q, doubtful: %v", held, doubted)
	}
}

func TestSwitchStore_WithoutFreeSpace(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, from string) {
		synctest.Test(t, func(t *testing.T) {
			dir, log := replicatest.MemoryDir(t), &countingHandler{}
			write(t, realConfig(t, dir, from), "a")
			cfg := realConfig(t, dir, disk.OtherStore(from))
			cfg.Log = log.logger()
			cfg.hooks.faults = func(d *disk.Disk) {
				d.Free = func() (Space, error) { return Space{Free: guard.RoomNeeded}, nil }
			}
			if got := write(t, cfg, "b").got(); len(got) != 2 || log.matching("log store not switched") != 1 || disk.HasLog(dir, cfg.LogStore) {
				t.Errorf("the machine holds %q", got)
			}
			if got := write(t, realConfig(t, dir, cfg.LogStore)).got(); len(got) != 2 || disk.HasLog(dir, from) {
				t.Errorf("with free space the machine holds %q", got)
			}
		})
	})
}

// A standby's log is empty right after it has installed a snapshot.
func TestSwitchStore_EmptyLog(t *testing.T) {
	onEachFileStore(t, func(t *testing.T, from string) {
		d := newContractDisk(t, from)
		must(t, errors.Join(d.Stable.SetUint64([]byte(storage.TermKey), 1), d.Log.Set(disk.GenerationKey, []byte("disk"))))
		must(t, errors.Join(d.Log.StoreLogs(replicatest.Entries(1, 9, 1)), d.Log.DeleteRange(1, 9)))
		d.cfg.LogStore = disk.OtherStore(from)
		must(t, d.SwitchStore(d.cfg.forDisk()))
		d.reopen()
		if d.holds(nil); len(d.Doubts) > 0 || d.Store == from {
			t.Errorf("store %s, doubts %q", d.Store, d.Doubts)
		}
	})
}

func TestSwitchStore_OneServerAfterTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores := map[string]string{"lk1": LogStoreWAL, "lk2": LogStoreBolt, "lk3": LogStoreWAL}
		c := newStoredCluster(t, LogStoreWAL, func(cfg *Config) { cfg.LogStore = stores[cfg.Server] })
		defer c.close()
		var want []string
		for _, p := range slices.Concat(c.peers, c.peers) {
			want = append(want, fmt.Sprint(len(want)))
			c.propose(c.leader(), want[len(want)-1])
			c.crash(p.Name)
			stores[p.Name] = disk.OtherStore(stores[p.Name])
			if r := c.start(p.Name); r.LogStore() != stores[p.Name] || r.Status().Doubtful {
				t.Fatalf("%s has store %s: %+v", p.Name, r.LogStore(), r.Status())
			}
			time.Sleep(3 * time.Second)
			c.leader()
			c.agree(want)
		}
	})
}
