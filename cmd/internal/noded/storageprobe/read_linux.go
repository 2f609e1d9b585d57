package storageprobe

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// errUntested means that a failure says nothing about the device.
var errUntested = errors.New("cannot be probed")

// claim takes the right to probe a disk, until the file is closed. While another probe has it, the file is nil. began is when the
// probe that has the right took it. The file stays empty, so this works in a full directory.
func claim(runDir string, d disk) (file *os.File, began time.Time, err error) {
	file, err = os.OpenFile(filepath.Join(runDir, "storage-"+d.name), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, began, err
	}
	err = unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		began = time.Now()
		_ = os.Chtimes(file.Name(), began, began) // else the next process overstates the age
		return file, began, nil
	}
	defer file.Close()
	if !errors.Is(err, unix.EWOULDBLOCK) {
		return nil, began, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, began, err
	}
	return nil, info.ModTime(), nil
}

// probe returns when the disk has answered, which may be never. The error continues a sentence that begins with the disk.
func (d disk) probe(root string) error {
	switch d.method {
	case byNone:
		return errors.New("has disappeared")
	case byResume:
		for attribute(filepath.Join(root, "sys/block", d.name), "dm/suspended") == "1" {
			time.Sleep(time.Second)
		}
		return nil
	default:
		return readDirect(filepath.Join(root, d.path()))
	}
}

// readDirect reads the first page of a device, past the page cache.
func readDirect(path string) error {
	page, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON) // aligned
	if err != nil {
		return fmt.Errorf("%w: %v", errUntested, err)
	}
	defer func() { _ = unix.Munmap(page) }()
	device, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: %v", errUntested, errors.Unwrap(err))
	}
	if err == nil {
		defer device.Close()
		_, err = device.Read(page)
	}
	switch {
	case errors.Is(err, io.EOF):
		return errors.New("cannot be read: its size is 0")
	case err != nil:
		return fmt.Errorf("cannot be read: %v", errors.Unwrap(err))
	}
	return nil
}
