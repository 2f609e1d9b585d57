package service

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/host"
)

// BridgeHook is the argument of a unit's ExecStop=, which must make the binary call StartForUnit.
const BridgeHook = "--start-bridge"

const (
	// pidEnv makes a process the bridge of the daemon with this process ID.
	pidEnv = "_GULM_BRIDGE_FOR"
	// lockFile, in the run directory, is locked by the bridge.
	lockFile = "bridge"
	// grace is how long the next daemon may take. Each takeover costs a recovery, but the node must not expire.
	grace = time.Second
	// unitPeriod is how often a bridge that serves asks whether the restart is still under way.
	unitPeriod = 3 * time.Second
)

// HasLockspaces reports whether this machine's kernel has DLM lockspaces, and so may wait for a daemon. It asks the kernel itself,
// and needs no settings.
func HasLockspaces() bool {
	lockspaces, err := os.ReadDir("/sys/kernel/dlm")
	isAnswer := err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) // it is missing without the module
	return len(lockspaces) > 0 || !isAnswer
}

// StartBridgeForUnit is Start for the main process of the caller's unit, which may be of a release that has no bridge.
func StartBridgeForUnit() error {
	pid, err := strconv.Atoi(os.Getenv("MAINPID"))
	if err != nil {
		return nil // it has exited
	}
	return StartBridge(pid)
}

// StartBridge runs the installed binary as the bridge of a daemon, with the arguments of that. It returns when the bridge is ready or has
// exited. The daemon must keep serving until then.
func StartBridge(pid int) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	args, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || len(args) == 0 { // a zombie has none
		return err
	}
	cmd := exec.Command(binary)
	cmd.Args, cmd.Stderr = strings.Split(strings.TrimSuffix(string(args), "\x00"), "\x00"), os.Stderr
	cmd.Env = append(os.Environ(), fmt.Sprint(pidEnv, "=", pid), ResultEnv+"=", NotifyEnv+"=", "FDSTORE=")
	ready, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, ready)
	return errors.Join(err, ready.Close(), cmd.Process.Release())
}

// BridgeFor returns the ID of the process whose bridge this one is, or 0.
func BridgeFor() int {
	pid, _ := strconv.Atoi(os.Getenv(pidEnv))
	return pid
}

// BridgeExists reports whether another process is the bridge for a run directory.
func BridgeExists(dir string) bool {
	pid, _ := holder(dir)
	return pid > 0
}

// holder returns the process ID of the bridge, or 0. The bridge must not call it: closing the file would release its lock.
func holder(dir string) (int, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock); err != nil || lock.Type == unix.F_UNLCK {
		return 0, err
	}
	return max(int(lock.Pid), 0), nil
}

// AwaitBridge is what a bridge does after ProtectFromReclaim and before it handles signals. It reports whether the process is to run as the
// daemon, until SIGTERM. needed reports whether the kernel has lockspaces.
func AwaitBridge(dir, unit string, needed func() bool, log *slog.Logger) bool {
	if !needed() {
		return false
	}
	if err := outlive(dir); err != nil {
		log.Warn("restart has no bridge, and may hang if a file system evicts inodes", "err", err)
		return false
	}
	time.Sleep(grace)
	if !needed() {
		return false
	}
	log.Warn("restart is delayed: this process bridges it until systemd has started the next one")
	go func() { // until the exit, which must not wait for systemd
		for time.Sleep(unitPeriod); !SystemManager().StaysStopped(unit); {
			time.Sleep(unitPeriod)
		}
		log.Warn("bridge ends, the unit is stopped")
		_ = unix.Kill(os.Getpid(), unix.SIGTERM)
	}()
	return true
}

// outlive makes this process the bridge, lets Start return, and waits until the daemon has exited.
func outlive(dir string) error {
	host.RememberHardware()
	daemon, err := openProcess(BridgeFor())
	if err != nil {
		return err
	}
	defer unix.Close(daemon)
	defer keepMounts(BridgeFor())()
	path := filepath.Join(dir, lockFile)
	fd, err := unix.Open(path, unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o600) // open until the exit
	if err == nil {
		err = unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", path, err)
	}
	if err := unix.Dup2(unix.Stderr, unix.Stdout); err != nil {
		return err
	}
	for !exits(daemon, time.Hour) {
	}
	return nil
}

// RelieveBridge ends the bridge, if there is one, and kills it after limit. A daemon calls it after ProtectFromReclaim and before it opens
// its state. If the bridge survives, the daemon fails at the lock of that state.
func RelieveBridge(dir string, limit time.Duration) {
	if !BridgeExists(dir) {
		return
	}
	host.RememberHardware()
	pid, _ := holder(dir)
	end(pid, limit)
}

// end asks a bridge to exit, and kills it after limit.
func end(pid int, limit time.Duration) {
	bridge, err := openProcess(pid)
	if err != nil {
		return // it has exited
	}
	defer unix.Close(bridge)
	defer keepMounts(pid)()
	for _, signal := range []unix.Signal{unix.SIGTERM, unix.SIGKILL} {
		if unix.Kill(pid, signal) != nil || exits(bridge, limit) {
			return
		}
	}
}

// keepMounts keeps the mount namespace of a process alive. Otherwise its exit would dismantle the unit's sandbox, which waits for an
// eviction as systemd does. For the same reason nothing waits for the release.
func keepMounts(pid int) (release func()) {
	mounts, err := unix.Open(fmt.Sprintf("/proc/%d/mounts", pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return func() {} // it has exited
	}
	return func() { go func() { _ = unix.Close(mounts) }() }
}

// exits reports whether a process exits within limit, also if a blocked systemd leaves it a zombie.
func exits(pidfd int, limit time.Duration) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, int(max(time.Until(end).Milliseconds(), 1))); n > 0 {
			return true
		}
	}
	return false
}
