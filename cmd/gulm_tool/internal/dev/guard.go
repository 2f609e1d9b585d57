package dev

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
)

// The guard is the parent of the command. It adopts the command's orphans, which only a process without other children can
// do, and kills them all when the command or gulm_tool exits. It stays in the caller's process group, so the terminal and job
// control work as without it. gulm_tool writes each signal that it gets to a pipe, as one byte.
const guardName = "gulm-dev-guard"

const (
	// killedBy plus a signal's number is the exit status after that signal, as in a shell.
	killedBy = 128
	// termGrace is how long the command may take to exit after SIGTERM or SIGHUP. After SIGINT it may continue, as a REPL does.
	termGrace = 10 * time.Second
	// echoWindow is how much later than gulm_tool the guard may notice a signal to their process group.
	echoWindow = 200 * time.Millisecond
	sweepPause = 5 * time.Millisecond
	// sweepLimit ends the wait for processes that cannot be killed, such as those of sudo.
	sweepLimit = 5 * time.Second
)

// runGuarded runs a command with this process's standard streams, and returns its exit status.
func runGuarded(args, env []string, signals <-chan os.Signal) (int, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return 0, err
	}
	defer w.Close()
	// A duplicate is inherited under its own number. ExtraFiles would replace a descriptor 3 that is meant for the command.
	fd, err := syscall.Dup(int(r.Fd()))
	if err := errors.Join(err, r.Close()); err != nil {
		return 0, err
	}
	guard := &exec.Cmd{
		Path: "/proc/self/exe", Args: append([]string{guardName, strconv.Itoa(fd)}, args...), Env: env,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
	}
	err = guard.Start()
	_ = syscall.Close(fd)
	if err != nil {
		return 0, err
	}
	done := make(chan error)
	go func() { done <- guard.Wait() }()
	for {
		select {
		case s := <-signals:
			_, _ = w.Write([]byte{byte(s.(syscall.Signal))}) // fails if the guard has just exited
		case err := <-done:
			if guard.ProcessState == nil {
				return 0, err
			}
			return exitStatus(guard.ProcessState.Sys().(syscall.WaitStatus)), nil
		}
	}
}

func exitStatus(status syscall.WaitStatus) int {
	if status.Signaled() {
		return killedBy + int(status.Signal())
	}
	return status.ExitStatus()
}

// RunGuard runs the guard of a command and exits, if this binary was started as one.
func RunGuard() {
	if len(os.Args) < 3 || os.Args[0] != guardName {
		return
	}
	fd, err := strconv.Atoi(os.Args[1])
	status := runcmd.ExitFailed
	if err == nil {
		syscall.CloseOnExec(fd)
		status, err = guardCommand(os.NewFile(uintptr(fd), "signals"), os.Args[2:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "gulm_tool:", text.EscapeLine(err.Error()))
	}
	os.Exit(status)
}

func guardCommand(pipe *os.File, args []string) (int, error) {
	runtime.LockOSThread() // Pdeathsig is sent when the thread exits
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return runcmd.ExitFailed, fmt.Errorf("cannot adopt orphaned processes: %w", err)
	}
	direct, children := make(chan os.Signal, 8), make(chan os.Signal, 1)
	signal.Notify(direct, stopSignals()...)
	signal.Notify(children, syscall.SIGCHLD)

	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) || args[0] == "" {
		return runcmd.ExitNotFound, err
	} else if err != nil {
		return runcmd.ExitCannotRun, err
	}
	status := follow(cmd.Process.Pid, readSignals(pipe), direct, children)
	return status, sweep()
}

// readSignals returns the signals of a pipe, and closes the channel at its end. The goroutine lasts as long as the process.
func readSignals(pipe *os.File) <-chan syscall.Signal {
	signals := make(chan syscall.Signal)
	go func() {
		defer close(signals)
		for b := make([]byte, 1); ; signals <- syscall.Signal(b[0]) {
			if _, err := pipe.Read(b); err != nil {
				return
			}
		}
	}()
	return signals
}

// follow passes signals to the command and reaps orphans, until the command has exited or must be killed.
func follow(pid int, passed <-chan syscall.Signal, direct, children <-chan os.Signal) int {
	// The terminal sends SIGINT and SIGQUIT to the whole group, and many commands take a second one as "abort".
	// So such a signal is held back, and dropped if the guard gets it too.
	var held syscall.Signal
	var echo os.Signal // to the group, and not yet passed; no count, since the kernel merges pending signals
	var release, deadline <-chan time.Time
	for {
		select {
		case s, alive := <-passed:
			switch {
			case !alive:
				return killedBy + int(syscall.SIGKILL)
			case s == echo:
				echo = nil
				continue
			case isFromKeyboard(s):
				held, release = s, time.After(echoWindow)
				continue
			case deadline == nil:
				deadline = time.After(termGrace)
			}
			_ = syscall.Kill(pid, s) // it is not reaped yet
		case s := <-direct:
			if release != nil && s == held {
				release = nil
			} else if isFromKeyboard(s) {
				echo = s
			}
		case <-release:
			release = nil
			_ = syscall.Kill(pid, held)
		case <-deadline:
			return killedBy + int(syscall.SIGKILL)
		case <-children:
			if status, ok := reap(pid); ok {
				return exitStatus(status)
			}
		}
	}
}

func isFromKeyboard(s os.Signal) bool { return s == syscall.SIGINT || s == syscall.SIGQUIT }

// reap collects all children that have exited, and returns the status of pid if it is among them.
func reap(pid int) (status syscall.WaitStatus, ok bool) {
	for {
		var s syscall.WaitStatus
		got, _ := syscall.Wait4(-1, &s, syscall.WNOHANG, nil)
		if got <= 0 {
			return status, ok
		}
		if got == pid {
			status, ok = s, true
		}
	}
}

// sweep kills all descendants. The children of a killed one become children of this process.
func sweep() error {
	for began := time.Now(); ; time.Sleep(sweepPause) {
		reap(0)
		var left []int
		dirs, err := host.ListProcesses("/proc")
		for _, dir := range dirs {
			if s, err := host.ReadProcess(dir); err == nil && s.Parent == os.Getpid() {
				pid, _ := strconv.Atoi(filepath.Base(dir)) // List returns only numbers
				left = append(left, pid)
				_ = syscall.Kill(pid, syscall.SIGKILL) // if it survives, it is reported
			}
		}
		if len(left) == 0 {
			return err
		}
		if time.Since(began) > sweepLimit {
			return fmt.Errorf("cannot kill the processes %v that the command has left", left)
		}
	}
}
