package noded

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"lock_gulmd/cmd/internal/noded/programs"
)

// lockspaceSocket is the name of a lockspace's socket in its programs.LockspaceDir.
const lockspaceSocket = "lockspace.sock"

// livenessFiles are those in the run directory from which programs learn whether their locks are held; see protocol.md.
var livenessFiles = []string{"proof", silencesFile}

// fillLockspaceDir links the socket into its programs.LockspaceDir. The directory itself is never replaced, since a container would
// keep the old one.
func (s *socket) fillLockspaceDir(runDir string) error {
	lockspace := s.lockspaces.ConfinedTo()
	if lockspace == "" {
		return nil
	}
	dir := filepath.Join(runDir, programs.LockspaceDir(lockspace))
	for _, folder := range append([]string{""}, programs.SharedDirs...) {
		path := filepath.Join(dir, folder)
		if err := errors.Join(os.MkdirAll(path, 0o755), os.Chmod(path, 0o755)); err != nil { // the umask may have removed some
			return err
		}
	}
	for _, name := range livenessFiles {
		if err := relink(filepath.Join(runDir, name), filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return relink(filepath.Join(runDir, s.name), filepath.Join(dir, lockspaceSocket))
}

// relink makes link another name of a file, without a moment in which it is missing.
func relink(file, link string) error {
	staged := link + newSuffix
	_ = os.Remove(staged) // else Link fails
	if err := os.Link(file, staged); err != nil {
		return err
	}
	defer os.Remove(staged) // Rename leaves it if both are the same file already
	return os.Rename(staged, link)
}
