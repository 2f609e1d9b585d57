package proc

import (
	"fmt"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/host"
)

// Exit says how a process has ended, as in "exit 3" or "signal SIGKILL". It is "" if that is not known: before Linux 6.15 only the
// parent is sure to learn it.
type Exit string

// NewExit describes a wait status.
func NewExit(status unix.WaitStatus) Exit {
	if !status.Signaled() {
		return Exit("exit " + strconv.Itoa(status.ExitStatus()))
	}
	if name := unix.SignalName(status.Signal()); name != "" {
		return Exit("signal " + name)
	}
	return Exit("signal " + strconv.Itoa(int(status.Signal())))
}

// exitOf is for a process that has ended. /proc has the status until the process is reaped, and its pidfd from then on.
func (p Process) exitOf(pidfd uintptr) Exit {
	if exit := p.exitOfZombie(); exit != "" {
		return exit
	}
	info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_EXIT}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, pidfd, unix.PIDFD_GET_INFO, uintptr(unsafe.Pointer(&info)))
	if errno != 0 || info.Mask&unix.PIDFD_INFO_EXIT == 0 {
		return ""
	}
	return NewExit(unix.WaitStatus(info.Exit_code))
}

func (p Process) exitOfZombie() Exit {
	// The numbers are those of proc_pid_stat(5).
	const state, started, wchan, exitCode = 3, 22, 35, 52
	stat, err := host.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID), host.MaxLine)
	if err != nil {
		return ""
	}
	fields := host.StatFields(string(stat))
	if len(fields) <= exitCode || fields[state] != "Z" || fields[started] != strconv.FormatUint(p.Started, 10) {
		return ""
	}
	status, err := strconv.ParseUint(fields[exitCode], 10, 32)
	hidden := status == 0 && fields[wchan] == "0" // both are 0 for a reader that may not trace the process
	if err != nil || hidden {
		return ""
	}
	return NewExit(unix.WaitStatus(status))
}
