package runcmd

import (
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/proto/host"

	"golang.org/x/sys/unix"
)

// A job with a lease or a maximum run time needs a process that outlives its command, to report that it was
// killed. So this program stays as the parent. It executes its own command line again, and that child asks for the lock and becomes the command
// like any other job. The parent is no part of the job, and the node daemon never signals it.

const (
	// killedBy plus the number of a signal is the status that a shell shows for a process which that signal has ended.
	killedBy = 128
	// releasePatience is how long the parent waits for the release of the lock if the node daemon hangs. That waits less itself.
	releasePatience = 3 * time.Second
	// firstRealtime and lastRealtime are the real-time signals that no C library reserves.
	firstRealtime, lastRealtime = syscall.Signal(35), syscall.Signal(64)
)

// parent is this program as the parent of a command.
type parent struct {
	child int
	// line is the socket on which the child names its job.
	line *os.File
	// exits gets SIGCHLD, and passed the signals for the child.
	exits, passed chan os.Signal
}

// runAsParent runs this command line in a child, and ends as that does.
func (j *Job) runAsParent() error {
	runtime.LockOSThread() // the child is killed when this thread exits
	p := &parent{exits: make(chan os.Signal, 1), passed: make(chan os.Signal, lastRealtime)}
	signal.Notify(p.exits, syscall.SIGCHLD)
	signal.Notify(p.passed, passedSignals()...)
	if err := p.start(); err != nil {
		return fmt.Errorf("cannot start a second process, which a job with a lease or --max-time needs: %w", err)
	}
	status := p.await()
	id, killed := p.job()
	if id != "" { // the next run must not find the lock still held
		answer, _ := j.daemon.Ask(releasePatience, line.Await, id, strconv.Itoa(int(status))) // the release follows in any case
		if advice, isKept := strings.CutPrefix(answer, line.Kept+" "); isKept {
			j.say(advice)
		}
	}
	return endAs(status, killed)
}

// job returns what the child has sent before its command: the ID of its grant, "" for none, and whether its kill mark is set by now.
func (p *parent) job() (id string, killed bool) {
	const idBytes, descriptorBytes = 64, 4
	data, control := make([]byte, idBytes), make([]byte, unix.CmsgSpace(descriptorBytes))
	n, controlled, _, _, err := unix.Recvmsg(int(p.line.Fd()), data, control, unix.MSG_DONTWAIT)
	if err != nil || n == 0 {
		return "", false
	}
	var mark unix.Stat_t
	if messages, _ := unix.ParseSocketControlMessage(control[:controlled]); len(messages) > 0 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) > 0 && unix.Fstat(fds[0], &mark) == nil {
			return string(data[:n]), mark.Size != 0
		}
	}
	return string(data[:n]), true // a job that may have been killed must not seem to have succeeded
}

// passedSignals are those by which one process asks something of another. A signal that the caller ignores, as under nohup, must
// stay ignored for the command to inherit that.
func passedSignals() []os.Signal {
	all := []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGTERM,
		syscall.SIGCONT, syscall.SIGWINCH, syscall.SIGPWR,
	}
	for s := firstRealtime; s <= lastRealtime; s++ {
		all = append(all, s)
	}
	return slices.DeleteFunc(all, signal.Ignored)
}

func (p *parent) start() error {
	own, its, err := host.NewLine()
	if err != nil {
		return err
	}
	defer its.Close()
	p.line = own
	// It keeps its number, since the command is to inherit all descriptors of the caller under theirs.
	if _, err := unix.FcntlInt(its.Fd(), unix.F_SETFD, 0); err != nil {
		return err
	}
	env := append(os.Environ(), fmt.Sprintf("%s=%d", parentVariable, its.Fd()))
	p.child, err = syscall.ForkExec(host.Binary, os.Args, &syscall.ProcAttr{
		Env: env, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
	})
	return err
}

// await passes signals on until the child has exited. One goroutine signals and reaps, so no signal hits a reused PID.
func (p *parent) await() syscall.WaitStatus {
	for {
		select {
		case s := <-p.passed:
			if s, ok := s.(syscall.Signal); ok {
				_ = syscall.Kill(p.child, s) // a command under sudo may be out of reach
			}
		case <-p.exits:
			if status, exited := p.reap(); exited {
				return status
			}
		}
	}
}

// reap reaps all children that have exited, as the init of a container must, and reports whether the command is among them.
func (p *parent) reap() (command syscall.WaitStatus, exited bool) {
	for {
		var status syscall.WaitStatus
		switch pid, _ := syscall.Wait4(-1, &status, syscall.WNOHANG, nil); {
		case pid <= 0:
			return command, exited
		case pid == p.child:
			command, exited = status, true
		}
	}
}

// endAs ends as the command has, except that a killed job never seems to have succeeded. systemd takes an end by SIGTERM for a success,
// so that becomes an exit status too.
func endAs(command syscall.WaitStatus, killed bool) error {
	status := command.ExitStatus()
	switch {
	case killed && (status == 0 || command.Signal() == syscall.SIGTERM):
		status = ExitKilled
	case command.Signaled():
		raise(command.Signal())
		status = killedBy + int(command.Signal()) // the init of a container cannot end itself by a signal
	case status == 0:
		return nil
	}
	return &line.Failure{Status: status, Reason: fmt.Sprintf("the job has ended with status %d", status), IsSilent: true}
}

// raise ends this process by a signal, without a core file. A shell stops its script only for a child that SIGINT has ended.
func raise(s syscall.Signal) {
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	// signal.Reset would leave the handler of the Go runtime, which ignores some signals and prints its stacks for others.
	var defaultAction [4]uint64
	const maskBytes = 8
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&defaultAction)), 0, maskBytes, 0, 0)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), s)
}
