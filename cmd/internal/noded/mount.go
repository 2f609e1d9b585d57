package noded

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/settings"
)

// mountFlag makes the binary the command of gulm-run-dir.service.
const mountFlag = "mount-run-dir"

// mountRunDirs gives each directory that a takeover writes to a file system of its own. It never fails, since the daemon also
// works without one, as it must in a container.
func mountRunDirs(p service.Place, stderr io.Writer) {
	runDir := p.DefaultRunDir
	// The daemon reports a faulty file.
	_ = settings.Peek(filepath.Join(p.Config, SettingsFile), []settings.Key{{Name: "run_dir", To: &runDir}})
	runDir = filepath.Clean(cmp.Or(p.RunDir, runDir))

	// With another run_dir, the default one has the link to it, and the init script's process ID.
	modes := map[string]fs.FileMode{p.DefaultRunDir: 0o755}
	if filepath.IsAbs(runDir) {
		modes[runDir], modes[recordDirOf(runDir)] = 0o755, 0o700
	}
	for _, dir := range slices.Sorted(maps.Keys(modes)) { // a parent comes first
		if err := mountNew(dir, modes[dir]); err != nil {
			fmt.Fprintf(stderr, "gulm_noded: %s shares its space with other services: %v\n", dir, err)
		}
	}
}

// mountNew creates a directory with a tmpfs on it. It leaves one that exists alone, even if it is empty: a container may have mounted it.
//
// The tmpfs has no limits. Users own files in it, and their sessions and fcntl locks add others, so they could reach any limit. They
// gain nothing by that: what they write counts as their memory, as with memfd_create(2).
func mountNew(dir string, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, mode); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	options := fmt.Sprintf("size=0,nr_inodes=0,mode=%o", uint32(mode))
	return os.NewSyscallError("mount", unix.Mount("gulm", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, options))
}
