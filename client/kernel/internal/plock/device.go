package plock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Device is where the kernel asks.
type Device interface {
	// Wait blocks until there may be a request.
	Wait() error
	// Read does not block. It returns how many requests it has read, one into each buffer.
	Read(into [][]byte) (int, error)
	// Write answers requests. All answers reach the kernel or none, also if this process is killed meanwhile.
	Write(answers [][]byte) error
	// Close ends a Wait.
	Close() error
}

// devices are the names of the device with udev and without.
var devices = []string{"/dev/misc/dlm_plock", "/dev/dlm_plock"}

// OpenDevice opens the device of the kernel's DLM. The error is fs.ErrNotExist while the module dlm is not loaded.
func OpenDevice() (Device, error) {
	for _, path := range devices {
		f, err := os.OpenFile(path, os.O_RDWR|unix.O_NONBLOCK, 0)
		if err == nil {
			return kernelDevice{f}, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return nil, fmt.Errorf("%s: %w", devices[0], fs.ErrNotExist)
}

// kernelDevice is the device of the kernel's DLM. It takes one record at a time, but readv and writev pass on several
// of them without a look at signals in between.
type kernelDevice struct{ *os.File }

// Wait implements Device.
func (d kernelDevice) Wait() error {
	conn, err := d.SyscallConn()
	if err != nil {
		return err
	}
	polled := false
	return conn.Read(func(fd uintptr) bool {
		if polled {
			return true
		}
		polled = true
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return n > 0 || err != nil // Read reports an error that lasts
	})
}

// Read implements Device.
func (d kernelDevice) Read(into [][]byte) (int, error) {
	conn, err := d.SyscallConn()
	if err != nil {
		return 0, err
	}
	n := 0
	var readErr error
	err = conn.Control(func(fd uintptr) { n, readErr = unix.Readv(int(fd), into) })
	if errors.Is(readErr, unix.EAGAIN) {
		readErr = nil
	}
	return max(n, 0) / recordBytes, errors.Join(err, readErr)
}

// Write implements Device.
func (d kernelDevice) Write(answers [][]byte) error {
	conn, err := d.SyscallConn()
	if err != nil {
		return err
	}
	n := 0
	var writeErr error
	err = conn.Control(func(fd uintptr) { n, writeErr = unix.Writev(int(fd), answers) })
	if err == nil && writeErr == nil && n != len(answers)*recordBytes {
		return fmt.Errorf("the kernel has taken %d of %d bytes", n, len(answers)*recordBytes)
	}
	return errors.Join(err, writeErr)
}
