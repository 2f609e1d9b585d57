package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/host"
)

// Process is a local process, which the kernel names.
type Process struct {
	PID, UID int
	// Started is when it started, in clock ticks since the boot: with the pid it names one process only.
	Started uint64
}

// Find returns the process that has a pid now.
func Find(pid, uid int) (Process, error) {
	stat, err := host.Process(pid)
	if err != nil {
		return Process{}, fmt.Errorf("process %d: %w", pid, err)
	}
	return Process{pid, uid, stat.Start}, nil
}

// IsStopped reports whether the process is stopped by a signal or a debugger.
func (p Process) IsStopped() bool {
	now, err := host.Process(p.PID)
	return err == nil && now.Start == p.Started && (now.State == 'T' || now.State == 't')
}

// AwaitEnd returns when all threads of the process have ended, or with an error when ctx ends or a call fails. Whether it
// has been reaped, stopped or replaced by another program does not matter.
func (p Process) AwaitEnd(ctx context.Context) error {
	_, err := p.AwaitExit(ctx)
	return err
}

// AwaitExit is AwaitEnd, and also says how the process has ended.
func (p Process) AwaitExit(ctx context.Context) (exit Exit, err error) {
	err = p.awaitPidfd(ctx, &exit)
	if err != nil && ctx.Err() == nil && p.PID > 0 && !p.InJob().Alive() { // its pid may be that of a thread by now, which has no pidfd
		return "", nil
	}
	return exit, err
}

func (p Process) awaitPidfd(ctx context.Context, exit *Exit) error {
	fd, err := unix.PidfdOpen(p.PID, unix.PIDFD_NONBLOCK)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("pidfd_open (Linux 5.10 is needed): %w", err)
	}
	f := os.NewFile(uintptr(fd), "pidfd") // the runtime waits for it without a thread
	defer f.Close()
	if now, err := Find(p.PID, p.UID); err != nil || now.Started != p.Started {
		return err // nil if another process has the pid by now
	}

	stop := context.AfterFunc(ctx, func() { _ = f.Close() })
	defer stop()
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = conn.Read(func(fd uintptr) bool {
		ready := 0
		for again := true; again; again = errors.Is(failed, unix.EINTR) {
			ready, failed = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		}
		if failed == nil && ready > 0 {
			*exit = p.exitOf(fd)
		}
		return failed != nil || ready > 0 // the runtime would not wake this up a second time
	})
	return cmp.Or(ctx.Err(), err, failed)
}

// InJob returns the name by which jobs know the process.
func (p Process) InJob() jobtree.Process { return jobtree.Process{PID: p.PID, Started: p.Started} }

// Binary returns the path of what the process executes, "" if that is not known.
func (p Process) Binary() string {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", p.PID))
	return path
}

// Name returns the name that ps shows, "" if it is not known.
func (p Process) Name() string {
	name, _ := host.ReadFile(fmt.Sprintf("/proc/%d/comm", p.PID), host.MaxLine) // only for display
	return strings.TrimSuffix(string(name), "\n")
}
