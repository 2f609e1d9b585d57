package replica

import (
	"fmt"
	"log/slog"
	"maps"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/link"
	"lock_gulmd/server/internal/replica/replicatest"
)

// A master that was killed comes back with entries that no other server has. They
// are deleted, and the log must still be readable after the next restart.
func TestLogStore_CutTailSurvivesRestarts(t *testing.T) {
	for _, store := range []string{LogStoreWAL, LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			cfg := Config{Dir: replicatest.MemoryDir(t), LogStore: store, MinFree: 1, hooks: hooks{segmentSize: proctest.Size[int64](64<<10, 0)}}.withDefaults()
			want := map[uint64]string{}
			last := uint64(0)
			// Each round opens the log, checks all of it, cuts it after an entry and
			// goes on with another term.
			for term, cut := range []uint64{0, 80, 70, 70, 1} {
				d, err := disk.Open(cfg.forDisk(), link.NewRaftLogger(slog.New(slog.DiscardHandler)))
				if err != nil {
					t.Fatal(err)
				}
				checkLog(t, d.Log, want)
				if cut < last {
					if err := d.Log.DeleteRange(cut+1, last); err != nil {
						t.Fatal(err)
					}
				}
				maps.DeleteFunc(want, func(i uint64, _ string) bool { return i > cut })
				for i := cut + 1; i <= cut+100; i++ {
					want[i] = fmt.Sprintf("entry %d of term %d", i, term)
					if err := d.Log.StoreLogs([]*raft.Log{{Index: i, Term: uint64(term), Data: []byte(want[i])}}); err != nil {
						t.Fatal(err)
					}
				}
				last = cut + 100
				checkLog(t, d.Log, want)
				if err := d.Close(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func checkLog(t *testing.T, log raft.LogStore, want map[uint64]string) {
	t.Helper()
	for i, text := range want {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		if l.Index != i || string(l.Data) != text {
			t.Errorf("entry %d reads %q, want %q", i, l.Data, text)
		}
	}
}
