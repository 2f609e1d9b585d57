package lockserver

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/settings"
)

// checkOwners is for --check as root, whom no permission stops. It notes the directories and files that the server's user cannot use.
func (s *Settings) checkOwners(l *settings.Loader) {
	// The run directory shows who has run the server. The key is weaker evidence: the init script runs the server as root.
	severity := settings.Mistake
	info, err := os.Stat(s.RunDir)
	if err != nil {
		severity = settings.Warning
		info, err = os.Stat(s.TLSKey)
	}
	if err != nil || ownerOf(info) == 0 {
		return
	}
	for _, d := range s.storedDirs() {
		if err := d.checkOwner(ownerOf(info)); err != nil {
			l.Blame(severity, "%s: %v", d.key, err)
		}
	}
	for _, fault := range asOwnerOf(info, func() []string { return s.deniedFiles(l.Path, ownerOf(info)) }) {
		l.Blame(severity, "%s", fault)
	}
}

// deniedFiles names the files that the calling thread, which runs as uid, may not use as the server would.
func (s *Settings) deniedFiles(settingsFile string, uid uint32) (faults []string) {
	for _, f := range []struct {
		key, path, verb string
		access          uint32
	}{
		{"settings", settingsFile, "read", unix.R_OK},
		{"tls_cert", s.TLSCert, "read", unix.R_OK},
		{"tls_key", s.TLSKey, "read", unix.R_OK},
		{"tls_ca", s.TLSCA, "read", unix.R_OK},
		{"alert_program", s.AlertProgram, "execute", unix.X_OK},
		{"audit_log", s.AuditLog, "write", unix.W_OK},
	} {
		err := unix.Faccessat2(unix.AT_FDCWD, f.path, f.access, unix.AT_EACCESS)
		if errors.Is(err, unix.ENOENT) && f.access == unix.W_OK && f.path != "" {
			err = unix.Faccessat2(unix.AT_FDCWD, filepath.Dir(f.path), f.access, unix.AT_EACCESS)
		}
		if errors.Is(err, unix.EACCES) {
			faults = append(faults, fmt.Sprintf("%s: the server's user (UID %d) may not %s %s: correct its owner or mode", f.key, uid, f.verb, f.path))
		}
	}
	return faults
}

// asOwnerOf runs a check on a thread that has the file permissions of a file's owner. Without the right to do that, it finds nothing.
func asOwnerOf(info fs.FileInfo, check func() []string) []string {
	stat, _ := info.Sys().(*syscall.Stat_t)
	groups := []int{int(stat.Gid)}
	if user, err := proc.Users.Find("/", fmt.Sprint(stat.Uid)); err == nil {
		all, _ := user.Groups() // the file's group is the usual one
		groups = append(groups, all...)
	}
	result := make(chan []string, 1)
	go func() {
		defer close(result)
		runtime.LockOSThread() // never unlocked, so no other goroutine gets the thread
		if errors.Join(unix.Setgroups(groups), unix.Setfsgid(int(stat.Gid)), unix.Setfsuid(int(stat.Uid))) == nil {
			result <- check()
		}
	}()
	return <-result
}

// checkOwner returns an error if the user certainly cannot use the directory. Permissions for a group or for others count as
// that user's.
func (d storedDir) checkOwner(uid uint32) error {
	const read, write, search = 0o044, 0o022, 0o011
	denies := func(info fs.FileInfo, access fs.FileMode) bool {
		return ownerOf(info) != uid && info.Mode()&access == 0
	}
	if d.path == defaultMembershipDir { // systemd gives all of it to the user
		return nil
	}

	_, missing := os.Stat(d.path)
	for at := filepath.Dir(d.path); ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		switch {
		case err != nil:
		case denies(info, search):
			return fmt.Errorf("the server's user (UID %d) may not enter %s: change its mode, or choose another directory", uid, at)
		case missing != nil && d.path != d.preset && denies(info, write):
			return fmt.Errorf("the server's user (UID %d) may not create %s: create it for that user, or correct the setting", uid, d.path)
		default:
			missing = nil
		}
		if at == filepath.Dir(at) {
			break
		}
	}

	root := d.path + "/" // it may be a symbolic link
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == defaultDataDir+"/" { // the unit gives that directory to the user, but not its files
			return nil //nolint:nilerr // what is missing has no wrong owner
		}
		if entry.Name() == "lost+found" {
			return fs.SkipDir
		}
		info, err := entry.Info()
		if err == nil && (denies(info, read) || info.IsDir() && denies(info, write)) {
			return fmt.Errorf("%s belongs to UID %d, but the server runs as UID %d: run chown -R %[3]d %s", filepath.Clean(path), ownerOf(info), uid, root)
		}
		return nil
	})
}

func ownerOf(info fs.FileInfo) uint32 {
	stat, _ := info.Sys().(*syscall.Stat_t) // always, on Linux
	return stat.Uid
}
