package noded

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/proc"
)

// The pause between two lookups of a socket's owner and group doubles from the first of these to the second.
const firstAccountPause, lastAccountPause = time.Second, 30 * time.Second

// setRights gives a socket to its owner and group. One that is not known gets no access, and sets s.unresolved: a directory
// service may start after this daemon, or be down. If former is not nil, the owner or group of that file stands in for it.
func (s *socket) setRights(path string, former fs.FileInfo) error {
	uid, gid, mode := -1, -1, s.mode
	formerUID, formerGID := -1, -1
	if former != nil {
		stat, _ := former.Sys().(*syscall.Stat_t) // always, on Linux
		formerUID = int(stat.Uid)
		if former.Mode()&0o070 != 0 {
			formerGID = int(stat.Gid)
		}
	}
	s.unresolved = nil
	find := func(db proc.AccountDatabase, role, name string, standIn int) int {
		id, err := db.ID(name)
		if err != nil {
			s.unresolved = errors.Join(s.unresolved, fmt.Errorf("%s %q: %w", role, name, err))
			return standIn
		}
		return id
	}
	if s.owner != "" {
		uid = find(proc.Users, "owner", s.owner, formerUID)
	}
	if s.group != "" {
		if gid = find(proc.Groups, "group", s.group, formerGID); gid < 0 {
			mode &^= 0o070
		}
	}
	if uid >= 0 || gid >= 0 {
		if err := os.Chown(path, uid, gid); err != nil {
			return err
		}
	}
	return os.Chmod(path, mode)
}

// awaitAccounts gives a socket to its owner and group as soon as they are known. It gives up when the daemon ends.
func (d *nodeDaemon) awaitAccounts(s *socket) {
	d.log.Warn("owner or group of a socket is not known, will retry", "file", s.name, "err", s.unresolved)
	path := filepath.Join(d.settings.RunDir, s.name)
	for pause := firstAccountPause; d.programs.Pause(pause); pause = min(2*pause, lastAccountPause) {
		present, err := os.Lstat(path)
		if err == nil {
			err = s.setRights(path, present)
		}
		if err != nil {
			d.log.Error("owner or group of a socket cannot be set", "file", s.name, "err", err)
			return
		}
		if s.unresolved == nil {
			d.log.Info("owner and group of a socket are set", "file", s.name)
			return
		}
	}
}
