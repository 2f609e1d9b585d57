package service

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// pointerFile, in a Home, is a symbolic link to the run directory if that is elsewhere.
const pointerFile = "run_dir"

// Home is a directory that a daemon finds without reading its settings. It leads to the run directory of the previous process,
// even if run_dir has been changed or cannot be read.
type Home struct {
	// dir is "" if only a flag or variable tells this daemon apart from others on the machine.
	dir string
	// temporary: dir is in the directory for temporary files, which other users share.
	temporary bool
	// InUnit is true for the daemon of the systemd unit, of which a machine has one.
	InUnit bool
}

// Place says how a daemon was started.
type Place struct {
	// Config is its configuration directory, as an absolute path.
	Config string
	// RunDir is that of a flag or variable, "" if neither sets it.
	RunDir                       string
	DefaultConfig, DefaultRunDir string
}

// Home returns the home of the daemon.
func (p Place) Home() Home {
	name := filepath.Base(p.DefaultRunDir)
	switch unit := os.Getenv("RUNTIME_DIRECTORY"); {
	case filepath.Base(unit) == name:
		return Home{dir: unit, InUnit: true}
	case p.RunDir != "":
		return Home{}
	case p.Config == p.DefaultConfig:
		return Home{dir: p.DefaultRunDir}
	}
	sum := sha256.Sum256([]byte(p.Config))
	return Home{dir: filepath.Join(os.TempDir(), fmt.Sprintf("%s-%d-%x", name, os.Geteuid(), sum[:8])), temporary: true}
}

// RunDir returns the run directory that the previous process has most likely used, "" if there is no hint.
func (h Home) RunDir() string {
	if h.dir == "" || h.temporary && checkPrivate(h.dir) != nil {
		return ""
	}
	if target, err := os.Readlink(filepath.Join(h.dir, pointerFile)); err == nil {
		return target
	}
	return h.dir
}

// point makes RunDir return dir.
func (h Home) point(dir string) error {
	if h.dir == "" || h.RunDir() == filepath.Clean(dir) {
		return nil
	}
	create := func(dir string) error { return os.MkdirAll(dir, 0o755) }
	if h.temporary {
		create = makePrivate
	}
	if err := create(h.dir); err != nil {
		return err
	}
	pointer := filepath.Join(h.dir, pointerFile)
	if err := os.Remove(pointer); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Symlink(filepath.Clean(dir), pointer)
}

func (h Home) forget() {
	if h.RunDir() == "" {
		return
	}
	_ = os.Remove(filepath.Join(h.dir, pointerFile)) // one that stays leads to no record
	if h.temporary {
		_ = os.Remove(h.dir)
	}
}
