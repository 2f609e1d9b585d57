package host

import (
	"errors"
	"os"
)

// ReplaceFile writes a file of mode 0600 so that a reader sees the old content or the new one. The temporary file is path + ".new",
// so only one caller at a time may write a path. Nothing is synced: a daemon that a file system depends on must not wait for a disk.
func ReplaceFile(path string, data []byte) error {
	tmp, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		_ = os.Remove(path + ".new") // a leftover may be what is in the way
		return err
	}
	return ReplaceFileWith(path, tmp, func() error {
		_, err := tmp.Write(data)
		return err
	})
}

// ReplaceFileWith is Replace for callers that choose the temporary file, its mode and its durability. It calls fill, which writes to tmp,
// closes tmp, and renames it to path. After any error tmp is removed, and path is unchanged.
func ReplaceFileWith(path string, tmp *os.File, fill func() error) error {
	err := errors.Join(fill(), tmp.Close())
	if err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		_ = os.Remove(tmp.Name())
	}
	return err
}
