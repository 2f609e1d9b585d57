package proc

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

const (
	// MarkDir has a kill mark for each session whose job has a lease or a maximum run time, named by its login ID. The size of a mark
	// is the KillReason for which the job is being ended, and 0 before. So setting it needs no free space.
	MarkDir = "marks"
	// leasesOnlyFile exists on the nodes of a leases-only cluster.
	leasesOnlyFile = "leases-only"
)

func markPath(runDir, login string) string { return filepath.Join(runDir, MarkDir, login) }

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

// MarkOf is Mark.Reason for the node daemon.
func MarkOf(runDir, login string) gulmv1.KillReason {
	return reasonOf(os.Stat(markPath(runDir, login)))
}

// Mark is an open kill mark. It stays readable after the end of its session.
type Mark struct{ *os.File }

// OpenMark opens the kill mark of a session. If it has none, the error wraps fs.ErrNotExist.
func OpenMark(runDir, login string) (Mark, error) {
	f, err := os.Open(markPath(runDir, login))
	return Mark{f}, err
}

// Reason returns why the job is being ended, 0 if it is not.
func (m Mark) Reason() gulmv1.KillReason { return reasonOf(m.Stat()) }

func reasonOf(info fs.FileInfo, err error) gulmv1.KillReason {
	if err != nil {
		return 0
	}
	return gulmv1.KillReason(info.Size())
}

// SetLeasesOnly records whether every job of this node has a lease. Only speed depends on it: a run that learns of its lease at the
// login must log in again.
func SetLeasesOnly(runDir string, is bool) {
	if path := filepath.Join(runDir, leasesOnlyFile); is {
		_ = os.WriteFile(path, nil, 0o644)
	} else {
		_ = os.Remove(path)
	}
}

// IsLeasesOnly returns what SetLeasesOnly has recorded.
func IsLeasesOnly(runDir string) bool {
	_, err := os.Stat(filepath.Join(runDir, leasesOnlyFile))
	return err == nil
}
