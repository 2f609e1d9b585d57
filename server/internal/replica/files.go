package replica

import (
	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/storage"
)

// Files keeps small files in a server's data folder, beside the log. Each is replaced as a
// whole.
type Files struct{ inner storage.SmallFiles }

// NewFiles returns the files of a data folder, or those in memory if that is not nil. They may
// be used while no replica is open.
func NewFiles(dir string, memory *Memory) Files {
	if memory != nil {
		return Files{memstore.Files{Stores: memory.data, Kept: memory.data.Files}}
	}
	return Files{storage.NewFolder(dir)}
}

// Load returns the content of a file, nil if there is none.
func (f Files) Load(name string) ([]byte, error) { return f.inner.Load(name) }

// Save replaces a file. It returns when the new content is durable.
func (f Files) Save(name string, data []byte) error { return f.inner.Save(name, data) }
