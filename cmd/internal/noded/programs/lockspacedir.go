package programs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"lock_gulmd/proto/names"
)

// LockspaceDir returns the name of the directory, in the run directory, that a container mounts to use the socket of one lockspace. It has
// hard links to that socket and to the files that programs expect beside it, but only to those of the socket's own programs.
func LockspaceDir(lockspace string) string { return "lockspace-" + lockspace + ".d" }

// SharedDirs are the directories with a file for each program, which the program opens.
var SharedDirs = []string{names.FamilyDir, names.MarkDir}

// sharedPath returns where the LockspaceDir of a program has its file of one of SharedDirs, "" if its socket is node.sock.
func (p *Programs) sharedPath(r *Record, folder string) string {
	only := Scope(r.Lockspaces).ConfinedTo()
	if only == "" {
		return ""
	}
	return filepath.Join(p.dir, LockspaceDir(only), folder, r.LoginID)
}

// share links a program's file of one of SharedDirs into its LockspaceDir, if there is one.
func (p *Programs) share(r *Record, folder string) error {
	path := p.sharedPath(r, folder)
	if path == "" {
		return nil
	}
	err := os.Link(filepath.Join(p.dir, folder, r.LoginID), path)
	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// unshare undoes share.
func (p *Programs) unshare(r *Record) {
	for _, folder := range SharedDirs {
		if path := p.sharedPath(r, folder); path != "" {
			_ = os.Remove(path) // it may not exist, and means nothing without its session
		}
	}
}
