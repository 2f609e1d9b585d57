package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/replicatest"
)

// inMemory is the name of Memory beside LogStoreWAL and LogStoreBolt.
const inMemory = "memory"

// onEachStore runs a test in a bubble, once for each kind of store.
func onEachStore(t *testing.T, test func(t *testing.T, store string)) {
	t.Helper()
	for _, store := range []string{inMemory, LogStoreWAL, LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, store) })
		})
	}
}

// onStoresInTurn is onEachStore for costly cases. The default tier gives each only one store, chosen by its number n.
func onStoresInTurn(t *testing.T, n int, test func(t *testing.T, store string)) {
	t.Helper()
	if proctest.Full() {
		onEachStore(t, test)
		return
	}
	store := []string{LogStoreWAL, inMemory, LogStoreWAL, LogStoreBolt}[n%4]
	t.Run(store, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, store) })
	})
}

// storedCluster is a doubtCluster on any kind of store.
type storedCluster struct {
	*cluster
	dir   string
	boots map[string]int
}

func newStoredCluster(t *testing.T, store string, tune func(*Config)) *storedCluster {
	t.Helper()
	c := &storedCluster{dir: replicatest.MemoryDir(t), boots: map[string]int{}}
	c.cluster = doubtCluster(t, 3, func(cfg *Config) {
		if store != inMemory {
			machine := filepath.Join(c.dir, cfg.Server)
			cfg.Memory, cfg.LogStore, cfg.Dir = nil, store, c.dataDir(cfg.Server)
			cfg.MarkDir, cfg.MembershipDir = filepath.Join(machine, "run"), filepath.Join(machine, "membership")
			cfg.BootID = fmt.Sprint("boot ", c.boots[cfg.Server])
			cfg.MinFree, cfg.WarnFree, cfg.hooks.segmentSize = 1, 1, 64<<10
		}
		tune(cfg)
	})
	return c
}

func (c *storedCluster) dataDir(name string) string { return filepath.Join(c.dir, name, "data") }

// crash ends a server's process. Failing first keeps it from leaving the mark of a clean stop.
func (c *storedCluster) crash(name string) {
	c.members[name].r.Fail(errors.New("killed"))
	c.kill(name)
}

// cutPower ends a server's machine. Its disk forgets nothing, but cannot prove that.
func (c *storedCluster) cutPower(name string) {
	c.crash(name)
	c.members[name].disk = c.members[name].disk.PowerCut()
	c.boots[name]++
}
