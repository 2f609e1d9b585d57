package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/host"
)

// ReadAccepted returns the configuration that the server with this data directory used last, nil if there
// is none or if it cannot be read. Files with secrets are looked for in dir.
func ReadAccepted(dir, dataDir string) (*ccs.Config, error) {
	files := directory(dataDir)
	own, err := LoadKeys(files)
	if err != nil {
		return nil, err
	}
	keys := func() [][]byte { return append(KeysBeside(dir), own...) }
	_, config, err := LoadAccepted(files, keys, dir)
	return config, err
}

// directory implements Files.
type directory string

func (d directory) Load(name string) ([]byte, error) {
	data, err := host.ReadFile(filepath.Join(string(d), name), host.MaxText)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}
