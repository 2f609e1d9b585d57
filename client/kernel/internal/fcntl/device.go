package fcntl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Device is where the kernel asks.
type Device interface {
	// Watch calls drain whenever there may be requests, until ctx ends. Those that drain leaves cause no further call.
	Watch(ctx context.Context, drain func()) error
	// Read does not block. It returns how many requests it has read, one into each buffer.
	Read(into [][]byte) (int, error)
	// Write answers requests. All answers reach the kernel or none, also if this process is killed meanwhile.
	Write(answers [][]byte) error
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

// Watch implements Device. It stays within one conn.Read, which remembers a request that arrives during drain. A new one would
// forget that, and have to ask the kernel.
func (d kernelDevice) Watch(ctx context.Context, drain func()) error {
	conn, err := d.SyscallConn()
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = d.SetReadDeadline(time.Now()) })() // fails only where conn.Read does not wait
	return conn.Read(func(uintptr) bool {
		drain()
		return ctx.Err() != nil
	})
}

// Read implements Device.
func (d kernelDevice) Read(into [][]byte) (int, error) {
	n, err := d.transfer(unix.SYS_READV, into)
	if errors.Is(err, unix.EAGAIN) {
		err = nil
	}
	return n / recordBytes, err
}

// Write implements Device.
func (d kernelDevice) Write(answers [][]byte) error {
	n, err := d.transfer(unix.SYS_WRITEV, answers)
	if err == nil && n != len(answers)*recordBytes {
		return fmt.Errorf("the kernel has taken %d of %d bytes", n, len(answers)*recordBytes)
	}
	return err
}

// transfer calls readv or writev. Neither blocks, so the runtime is not told: it would wake its monitor thread, which costs
// more than the call.
func (d kernelDevice) transfer(call uintptr, records [][]byte) (n int, err error) {
	conn, err := d.SyscallConn()
	if err != nil || len(records) == 0 {
		return 0, err
	}
	vector := make([]unix.Iovec, len(records))
	for i, b := range records {
		vector[i].Base = &b[0]
		vector[i].SetLen(len(b))
	}
	var failed error
	err = conn.Control(func(fd uintptr) {
		if count, _, errno := unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(&vector[0])), uintptr(len(vector))); errno != 0 {
			failed = errno
		} else {
			n = int(count)
		}
	})
	return n, errors.Join(err, failed)
}
