package proc

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

func markPath(runDir, login string) string { return filepath.Join(runDir, names.MarkDir, login) }

// CreateMark creates the kill mark of a session, for its user to read.
func CreateMark(runDir, login string, uid int) error {
	f, err := os.OpenFile(markPath(runDir, login), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if os.Getuid() != uid {
		err = f.Chown(uid, -1)
	}
	return errors.Join(err, f.Close())
}

// RemoveMark removes the kill mark of a session, if it has one.
func RemoveMark(runDir, login string) {
	_ = os.Remove(markPath(runDir, login)) // without its session it means nothing
}

// SetMark must precede the first signal. It needs no file descriptor, and does nothing for a session without a mark.
func SetMark(runDir, login string, reason gulmv1.KillReason) error {
	if err := os.Truncate(markPath(runDir, login), int64(reason)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// MarkOf returns why the job of a session is being ended, 0 if it is not.
func MarkOf(runDir, login string) gulmv1.KillReason {
	info, err := os.Stat(markPath(runDir, login))
	if err != nil {
		return 0
	}
	return gulmv1.KillReason(info.Size())
}
