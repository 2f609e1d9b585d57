package disk

import (
	"fmt"
	"math"

	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/storage"
)

// OpenMemory is Open for the stores of a simulation.
func OpenMemory(data *memstore.Stores) (*Disk, error) {
	err := data.WithLock(func() error {
		if data.InUse {
			return fmt.Errorf("%w: these memory stores are open already", ErrLocked)
		}
		data.InUse = true
		return nil
	})
	if err != nil {
		return nil, err
	}

	return &Disk{
		Name:   "memory",
		Log:    memstore.Log{KV: memstore.KV{Stores: data, Keys: data.LogKV}},
		Stable: memstore.KV{Stores: data, Keys: data.Stable},
		Snaps:  memstore.Snapshots{Stores: data},
		Names:  memstore.Snapshots{Stores: data}.Names,
		Drop:   memstore.Snapshots{Stores: data}.Drop,
		tidy:   func() error { return nil },
		Files:  CopiedFiles{memstore.Files{Stores: data, Kept: data.Files}, memstore.KV{Stores: data, Keys: data.Stable}},
		Member: &storage.Membership{Files: memstore.Files{Stores: data, Kept: data.Member}, Name: memstore.MemberFile},
		Free:   func() (storage.Space, error) { return storage.Space{Free: math.MaxUint64, Inodes: math.MaxUint64}, nil },
		Probe:  func(uint64) error { return nil },
		Sync:   func() error { return nil },
		Close: func() error {
			data.Mu.Lock()
			defer data.Mu.Unlock()
			data.InUse = false
			return nil
		},
	}, nil
}
