package server

import (
	"context"
	"encoding/json"
	"math"
	"sync/atomic"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica"
)

// bootFile, in the data directory, has a bootRecord as JSON.
const bootFile = "boot.json"

// bootRecord outlasts the process, so that its restart is not taken for a boot of the machine.
type bootRecord struct {
	BootID string `json:"boot_id"`
	// FirstTerm is as in replica.Boot.
	FirstTerm uint64 `json:"first_term"`
}

// bootTracker knows since when this server has taken part in the present boot of its machine.
type bootTracker struct {
	disk      replica.Files
	bootID    string
	firstTerm atomic.Uint64
	// stored is what the disk has. Only keep uses it.
	stored bootRecord
}

// openBootTracker continues the record of this boot. Without any record the machine may have run for long.
func openBootTracker(disk replica.Files, bootID string) *bootTracker {
	b := &bootTracker{disk: disk, bootID: bootID}
	data, err := disk.Load(bootFile)
	switch {
	case err != nil, json.Unmarshal(data, &b.stored) != nil:
		b.stored = bootRecord{}
	case b.stored.BootID == bootID:
		b.firstTerm.Store(b.stored.FirstTerm)
	default:
		b.firstTerm.Store(math.MaxUint64)
	}
	return b
}

// now implements replica.Config.Boot.
func (b *bootTracker) now() replica.Boot { return replica.BootOf(b.bootID, b.firstTerm.Load()) }

// keep waits for the first leader and records its term, unless ctx ends first.
func (b *bootTracker) keep(ctx context.Context, status func() replica.Status) {
	for more := true; more; more = timing.SleepToPoll(ctx, rolePeriod) {
		if b.firstTerm.Load() == math.MaxUint64 {
			st := status()
			if st.Leader == "" {
				continue
			}
			b.firstTerm.Store(st.Term)
		}
		now := bootRecord{b.bootID, b.firstTerm.Load()}
		if now == b.stored {
			return
		}
		if data, err := json.Marshal(now); err == nil && b.disk.Save(bootFile, data) == nil { // the replica reports a failing disk
			return
		}
	}
}
