package watchdog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/host"
)

// Proxmox's watchdog-mux keeps /dev/watchdog open and feeds it for the clients of its socket:
//   - Any byte feeds. A client leaves cleanly if its last byte is 'V'.
//   - When a client has been silent for 60 s, or has closed its connection without 'V', the mux stops feeding for good, and the
//     device resets the machine 10 s later. So systemd keeps the connection while this process is replaced.
//   - It feeds only after a second without any event, so a client must write less often than that.

const (
	muxSocket = "watchdog-mux.sock"
	// muxTimeout stands for the mux in place of a device's timeout. Twice that covers its 60 s, its checks, and twice the 10 s
	// of the device.
	muxTimeout = 45 * time.Second
	// muxGap is the shortest time from a write to the next feed or connection.
	muxGap = 3 * time.Second
	// muxStampFile, in the run directory, has the time since boot of the last write.
	muxStampFile = "watchdog-fed"
	// storedName is the name of the connection in systemd's file descriptor store.
	storedName = "gulm-watchdog-mux"
	// firstStoredFD is the first of the descriptors that systemd passes to a service.
	firstStoredFD = 3
)

// mux is a connection to watchdog-mux.
type mux struct {
	conn io.WriteCloser
	// hangUp ends the connection although systemd has a copy of it.
	hangUp func() error
	// stamp is the path of muxStampFile, "" for none. With it processes that are restarted quickly keep muxGap, too.
	stamp     string
	sinceBoot func() time.Duration
}

// gapLeft returns how long the mux is still to be left alone.
func (m *mux) gapLeft() time.Duration {
	text, _ := host.ReadFile(m.stamp, host.MaxLine) // without it there is no gap
	last, err := time.ParseDuration(string(text))
	if err != nil {
		return 0
	}
	return max(0, muxGap-(m.sinceBoot()-last).Abs())
}

// write sends a byte, and starts a gap.
func (m *mux) write(b byte) error {
	if m.stamp != "" {
		_ = host.ReplaceFile(m.stamp, []byte(m.sinceBoot().String()))
	}
	_, err := m.conn.Write([]byte{b})
	return err
}

func (m *mux) Feed() error {
	if m.gapLeft() > 0 {
		return nil
	}
	return m.write('.')
}

func (m *mux) Disarm() error {
	if err := m.write('V'); err != nil {
		return errors.Join(err, m.conn.Close())
	}
	return errors.Join(m.hangUp(), m.conn.Close())
}

func (m *mux) LeaveArmed() error { return m.conn.Close() }

func (*mux) Pretimeout() time.Duration { return 0 }

// armMux continues with the connection that systemd has kept, or makes one.
func (h *watchdogHost) armMux(path string) (Device, time.Duration, error) {
	if err := h.checkFirstDevice(); err != nil {
		return nil, 0, err
	}
	m := &mux{sinceBoot: h.sinceBoot}
	if h.runDir != "" {
		m.stamp = filepath.Join(h.runDir, muxStampFile)
	}
	fd, stored := takeStored()
	if !stored {
		if !hasStore() {
			return nil, 0, noWatchdog("watchdog-mux resets the machine when its client restarts, unless that is a systemd service with FileDescriptorStoreMax=1")
		}
		time.Sleep(m.gapLeft()) // a connection is an event, too
		var err error
		if fd, err = connectMux(path); err != nil {
			return nil, 0, err
		}
	}
	m.conn = os.NewFile(uintptr(fd), path)
	m.hangUp = func() error {
		_ = unstore() // systemd also drops a connection that has hung up
		return unix.Shutdown(fd, unix.SHUT_RDWR)
	}
	if stored {
		return m, muxTimeout, nil
	}
	if err := notifyStore("FDSTORE=1", fd); err != nil {
		return nil, 0, errors.Join(fmt.Errorf("cannot pass the connection to systemd: %w", err), m.Disarm())
	}
	return m, muxTimeout, nil
}

func connectMux(path string) (int, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		return 0, errors.Join(fmt.Errorf("cannot connect to watchdog-mux: %w", err), unix.Close(fd))
	}
	return fd, nil
}

// takeStored returns a copy of the connection that systemd has passed to this process, if that is still open.
func takeStored() (fd int, ok bool) {
	i := slices.Index(strings.Split(os.Getenv("LISTEN_FDNAMES"), ":"), storedName)
	if i < 0 || os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return 0, false
	}
	fd = firstStoredFD + i
	unix.CloseOnExec(fd)
	if _, err := unix.SendmsgN(fd, nil, nil, nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL); err != nil { // no bytes, so no feed
		_ = unstore() // to make room for a new one
		return 0, false
	}
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, firstStoredFD)
	return fd, err == nil
}

// hasStore reports whether systemd runs this process and has not said that its unit can store no descriptor.
func hasStore() bool {
	if most := os.Getenv("FDSTORE"); most != "" || os.Getenv("NOTIFY_SOCKET") == "" { // set since systemd 254
		return most != "" && most != "0"
	}
	cgroup, _ := os.ReadFile("/proc/self/cgroup")
	unit := filepath.Base(strings.TrimSpace(string(cgroup)))
	if !strings.HasSuffix(unit, ".service") {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "-p", "MainPID", "-p", "FileDescriptorStoreMax", "--", unit).Output()
	said := strings.Fields(string(out))
	return !slices.Contains(said, "FileDescriptorStoreMax=0") || !slices.Contains(said, "MainPID="+strconv.Itoa(os.Getpid()))
}

func unstore() error { return notifyStore("FDSTOREREMOVE=1") }

// notifyStore sends systemd a request about the stored connection.
func notifyStore(request string, fds ...int) error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}
	err = unix.Sendmsg(fd, []byte(request+"\nFDNAME="+storedName), rights, &unix.SockaddrUnix{Name: os.Getenv("NOTIFY_SOCKET")}, 0)
	return errors.Join(err, unix.Close(fd))
}
