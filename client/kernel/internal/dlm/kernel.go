package dlm

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"net/netip"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/machine"
)

// Kernel is what the package uses of the operating system.
type Kernel interface {
	// These work on files below /sys and /proc as those of package os do. A write is one call of the kernel.
	ReadFile(path string) (string, error)
	WriteFile(path, value string) error
	ReadDir(path string) ([]string, error)
	Mkdir(path string) error
	Rmdir(path string) error
	Open(path string) (io.ReadCloser, error)

	// Events calls handle for each uevent until ctx ends. An Event without Action says that those before it
	// may be lost; it is also the first.
	Events(ctx context.Context, handle func(Event)) error
	// Ping asks each address for an answer, and returns those that have answered within a time.
	Ping(ctx context.Context, addresses []netip.Addr, within time.Duration) ([]netip.Addr, error)
	// CheckPort returns an error if the port of the DLM at an address does not answer within a time. The DLM there does
	// not notice it.
	CheckPort(ctx context.Context, p machine.KernelDLM, address netip.Addr, within time.Duration) error
	// LoadSCTP returns an error if the kernel has no SCTP.
	LoadSCTP() error
	// Log returns the kernel's log, oldest line first. It may have lost its beginning.
	Log() ([]string, error)
	// Monotonic returns the time of the kernel's monotonic clock.
	Monotonic() time.Duration
}

// Event is a uevent.
type Event struct {
	// Action is for example "online". It is empty if uevents have been lost.
	Action string
	// Path is that of the object below /sys.
	Path string
	// Env has lines such as RELEASE_RECOVER=1.
	Env []string
}

// Linux is the kernel of this machine.
type Linux struct{}

// ReadFile implements Kernel. It cuts space at the end.
func (Linux) ReadFile(path string) (string, error) {
	data, err := os.ReadFile(path)
	return strings.TrimSpace(string(data)), err
}

// WriteFile implements Kernel.
func (Linux) WriteFile(path, value string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// ReadDir implements Kernel.
func (Linux) ReadDir(path string) ([]string, error) {
	entries, err := os.ReadDir(path)
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

// Mkdir implements Kernel.
func (Linux) Mkdir(path string) error { return os.Mkdir(path, 0o755) }

// Rmdir implements Kernel.
func (Linux) Rmdir(path string) error { return unix.Rmdir(path) }

// Open implements Kernel.
func (Linux) Open(path string) (io.ReadCloser, error) { return os.Open(path) }

// Monotonic implements Kernel.
func (Linux) Monotonic() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // never fails
	return time.Duration(now.Nano())
}

// Log implements Kernel.
func (Linux) Log() ([]string, error) {
	fd, err := unix.Open("/dev/kmsg", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var lines []string
	buf := make([]byte, 8192) // more than a record can have
	for {
		n, err := unix.Read(fd, buf)
		switch {
		case errors.Is(err, unix.EPIPE): // the oldest records have been overwritten meanwhile
		case errors.Is(err, unix.EAGAIN):
			return lines, nil
		case err != nil:
			return lines, err
		default:
			lines = append(lines, parseRecord(buf[:n]))
		}
	}
}

// parseRecord returns the text of a record of /dev/kmsg.
func parseRecord(record []byte) string {
	_, text, _ := strings.Cut(string(record), ";")
	text, _, _ = strings.Cut(text, "\n")
	parts := strings.Split(text, `\x`) // before a backslash, and bytes that are not printable ASCII
	for i, part := range parts[1:] {
		if b, err := hex.DecodeString(part[:min(len(part), 2)]); err == nil && len(b) == 1 {
			parts[i+1] = string(b) + part[2:]
		}
	}
	return strings.Join(parts, "")
}

// Events implements Kernel.
func (Linux) Events(ctx context.Context, handle func(Event)) error {
	socket, err := openEvents()
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	conn, err := socket.SyscallConn()
	if err != nil {
		return err
	}

	handle(Event{})
	buf := make([]byte, 8192) // the kernel's limit is 2048
	for ctx.Err() == nil {
		var n int
		var from unix.Sockaddr
		var received error
		err := conn.Read(func(fd uintptr) bool {
			n, from, received = unix.Recvfrom(int(fd), buf, unix.MSG_DONTWAIT)
			return !errors.Is(received, unix.EAGAIN)
		})
		sender, _ := from.(*unix.SockaddrNetlink)
		switch {
		case err != nil:
			return err
		case errors.Is(received, unix.ENOBUFS):
			handle(Event{})
		case received != nil:
			return received
		case sender != nil && sender.Pid == 0: // any program can write to the socket
			handle(parseEvent(string(buf[:n])))
		}
	}
	return ctx.Err()
}

// openEvents returns a socket that gets the kernel's uevents.
func openEvents() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_KOBJECT_UEVENT)
	if err != nil {
		return nil, err
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1}); err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "uevents"), nil
}

// parseEvent reads "ACTION@PATH", and lines of the form NAME=VALUE that end with a zero byte.
func parseEvent(text string) Event {
	head, env, _ := strings.Cut(text, "\x00")
	action, path, _ := strings.Cut(head, "@")
	return Event{Action: action, Path: path, Env: strings.Split(strings.TrimRight(env, "\x00"), "\x00")}
}
