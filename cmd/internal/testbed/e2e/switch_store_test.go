//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/servertest"
)

// TestUpgrade_switchStore: the present server converts a log of the latest release, and the release opens the result.
func TestUpgrade_switchStore(t *testing.T) {
	proctest.Long(t)
	f := newUpgraded(t, "fs01")
	const wal, bolt = servertest.ReplicaLogStoreWAL, servertest.ReplicaLogStoreBolt
	start := func(name, binary, store string) {
		t.Helper()
		f.Machine(name).ServerBinary = binary
		f.StartServer(name, "--log-store", store)
	}
	for name, store := range map[string]string{"lk1": wal, "lk2": bolt, "lk3": bolt} {
		start(name, f.released, store)
	}
	f.Master()
	space, err := f.Login("fs01").Join(t.Context(), "fs", client.JoinOptions{})
	f.Must(err)

	// All servers stop at each step, so none can get from another what its own log has lost.
	for i, step := range []struct{ binary, store string }{{f.next, bolt}, {f.released, bolt}, {f.next, wal}, {f.released, wal}} {
		_, err := space.Lock(t.Context(), longName("held", i), client.EX)
		f.Must(err)
		for _, name := range f.Servers {
			f.Kill(name)
		}
		for _, name := range f.Servers {
			start(name, step.binary, step.store)
		}
		if status, err := f.Status(f.Master()); err != nil || status.GetLocks() != uint64(i+1) || status.GetInDoubt() {
			t.Fatalf("step %d: %v: %v", i, status, err)
		}
		for _, name := range f.Servers {
			f.WaitLog(f.Procs[name], "replica started")
			logs, _ := filepath.Glob(filepath.Join(f.Machine(name).DataDir, "log.*")) // the pattern is valid
			if _, err := os.Stat(filepath.Join(f.Machine(name).DataDir, "log."+step.store)); err != nil || len(logs) != 1 {
				t.Fatalf("step %d: %s has %q", i, name, logs)
			}
		}
	}
}
