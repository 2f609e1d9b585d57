package datadir

import (
	"fmt"
	"slices"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/record"
)

// AcceptedFile is the file in the data directory with the version that was in use last.
const AcceptedFile = "config"

// Files are the small files of a data directory.
type Files interface {
	// Load returns nil if there is no such file.
	Load(name string) ([]byte, error)
}

// LoadKeys returns the keys in the data directory, the newest last.
func LoadKeys(files Files) ([][]byte, error) {
	data, err := files.Load(ccs.KeyFile)
	if err == nil && len(data)%ccs.KeySize != 0 {
		err = fmt.Errorf("it has %d bytes", len(data))
	}
	if err != nil {
		return nil, fmt.Errorf("%s in the data directory, with the key for the secrets in the configuration, cannot be read: %w; "+
			"remove it, another server has the key too", ccs.KeyFile, err)
	}
	return slices.Collect(slices.Chunk(data, ccs.KeySize)), nil
}

// KeysBeside returns the keys beside the configuration files in dir, and none for "".
func KeysBeside(dir string) [][]byte {
	if dir == "" {
		return nil
	}
	keys, _ := ccs.ReadKeys(dir) // the warnings name the passwords that this leaves sealed
	return keys
}

// LoadAccepted returns the version that was in use last, nil if there is none. dir has the configuration files of this machine.
// keys is called only if there is a version, since reading that directory may block.
func LoadAccepted(files Files, keys func() [][]byte, dir string) (state.Configuration, *ccs.Config, error) {
	var accepted state.Configuration
	data, err := files.Load(AcceptedFile)
	if data == nil || err != nil {
		return accepted, nil, err
	}
	if err := record.Read(data, &accepted); err != nil {
		return accepted, nil, err
	}
	config, err := ParseVersion(&accepted, ccs.FindKey(keys(), accepted.Key), dir)
	return accepted, config, err
}

// ParseVersion returns a configuration that the state has. Files with secrets are looked for in dir.
func ParseVersion(v *state.Configuration, key []byte, dir string) (*ccs.Config, error) {
	source, err := ccs.Unpack(v.Files)
	if err != nil {
		return nil, err
	}
	source.Dir, source.Key, source.Accepted = dir, key, true
	return ccs.Parse(source)
}
