package noded

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	kerneldlm "lock_gulmd/client/kernel"
	"lock_gulmd/cmd/internal/service"
)

// reliefLimit is how long a bridge may take to exit. It may send no heartbeats meanwhile.
const reliefLimit = 2 * time.Second

// awaitGap reports whether this process, a bridge, is to run as the daemon.
func awaitGap(s *Settings, log *slog.Logger) bool {
	if err := inheritMux(service.BridgeFor(), s.Watchdog); err != nil {
		log.Warn("restart has no bridge, and may hang if a file system evicts inodes", "err", fmt.Errorf("connection to %s: %w", s.Watchdog, err))
		return false
	}
	return service.AwaitBridge(s.RunDir, unit, func() bool { return kerneldlm.LeftHolding(s.RunDir) }, log)
}

// bridgeSignals passes each signal on once there is a bridge, until from is closed. ExecStop= has started none if the signal is not
// from systemd, or the daemon was not ready yet.
func bridgeSignals(from <-chan os.Signal, to chan<- os.Signal, runDir string, log *slog.Logger) {
	for signal := range from {
		if os.Getenv(service.NotifyEnv) != "" && kerneldlm.LeftHolding(runDir) && !service.BridgeExists(runDir) {
			if err := service.StartBridge(os.Getpid()); err != nil {
				log.Warn("restart has no bridge, and may hang if a file system evicts inodes", "err", err)
			}
		}
		offer(to, signal)
	}
}

// offer drops the signal if another one is pending, as package signal does.
func offer(to chan<- os.Signal, signal os.Signal) {
	select {
	case to <- signal:
	default:
	}
}

// inheritMux copies a process's connection to watchdog-mux, if it has one, and announces it as systemd does: that passes it only
// to the unit's main process. Without it the bridge would withdraw the watchdog.
func inheritMux(pid int, watchdog string) error {
	mux, err := os.Stat(watchdog)
	if err != nil || mux.Mode().Type() != fs.ModeSocket {
		return nil
	}
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(pidfd)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	for _, entry := range open {
		number, _ := strconv.Atoi(entry.Name())
		fd, err := unix.PidfdGetfd(pidfd, number, 0)
		if errors.Is(err, unix.EBADF) { // closed meanwhile
			continue
		} else if err != nil {
			return os.NewSyscallError("pidfd_getfd", err)
		}
		if isConnected(fd, mux) {
			const firstStored, name = 3, "gulm-watchdog-mux" // as in client/internal/watchdog
			return errors.Join(os.Setenv("LISTEN_PID", strconv.Itoa(os.Getpid())), os.Setenv("LISTEN_FDNAMES", strings.Repeat(":", fd-firstStored)+name))
		}
		_ = unix.Close(fd)
	}
	return err
}

func isConnected(fd int, socket fs.FileInfo) bool {
	peer, _ := unix.Getpeername(fd)
	address, ok := peer.(*unix.SockaddrUnix)
	if !ok {
		return false
	}
	info, err := os.Stat(address.Name)
	return err == nil && os.SameFile(info, socket)
}
