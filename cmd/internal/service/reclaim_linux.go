package service

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// flusherEnv has the process ID after the binary was executed again as an I/O flusher.
const flusherEnv = "_GULM_IO_FLUSHER"

// ProtectFromReclaim protects this process, and logs a warning for each privilege that is missing. It may execute the binary again with the
// same arguments, and then does not return: only the main function of a daemon may cause the call, before anything is started.
func ProtectFromReclaim(log *slog.Logger) {
	protect(log, func() error { return becomeFlusher(setFlusher) }, lockMemory)
}

func protect(log *slog.Logger, flusher, lock func() error) {
	if err := flusher(); err != nil {
		log.Warn("cannot stay out of file system reclaim: may deadlock under memory pressure if this machine mounts a cluster file system", "err", err)
	}
	if err := lock(); err != nil {
		log.Warn("cannot lock memory: may miss heartbeats under memory pressure", "err", fmt.Errorf("needs LimitMEMLOCK=infinity or CAP_IPC_LOCK: %w", err))
	}
}

func setFlusher() error {
	if err := unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("PR_SET_IO_FLUSHER needs CAP_SYS_RESOURCE: %w", os.NewSyscallError("prctl", err))
	}
	return nil
}

// becomeFlusher gives all threads what set gives to one. The Go runtime has started threads before main, and
// syscall.AllThreadsSyscall fails in a binary that uses cgo. After an exec all threads descend from the one that called it.
func becomeFlusher(set func() error) error {
	pid := strconv.Itoa(os.Getpid())
	marked := os.Getenv(flusherEnv)
	_ = os.Unsetenv(flusherEnv)
	if marked == pid {
		return nil
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := set(); err != nil {
		return err
	}
	// A process that is not root loses the capability with the exec, so fence agents do not get it.
	_ = unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_LOWER, unix.CAP_SYS_RESOURCE, 0, 0)
	path, err := os.Executable() // /proc/self/exe would rename the process to "exe"
	if err != nil {
		return err
	}
	return fmt.Errorf("execute %s: %w", path, syscall.Exec(path, os.Args, append(os.Environ(), flusherEnv+"="+pid)))
}

// lockMemory locks each page when it is first used; the Go runtime reserves far more than it uses. Under a finite limit a later
// mapping would fail, which the runtime does not survive. So the call is made with a limit of 0, which only CAP_IPC_LOCK passes. That
// also gives the right answer in a user namespace, where the capability is listed but has no effect.
func lockMemory() error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_MEMLOCK, &limit); err != nil {
		return os.NewSyscallError("getrlimit", err)
	}
	during := unix.Rlimit{Max: limit.Max}
	if limit.Max == unix.RLIM_INFINITY {
		during.Cur, limit.Cur = limit.Max, limit.Max
	}
	if err := unix.Setrlimit(unix.RLIMIT_MEMLOCK, &during); err != nil {
		return os.NewSyscallError("setrlimit", err)
	}
	err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT)
	return errors.Join(os.NewSyscallError("mlockall", err), unix.Setrlimit(unix.RLIMIT_MEMLOCK, &limit))
}
