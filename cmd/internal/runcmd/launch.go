package runcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
)

// parentVariable tells the child of runAsParent the descriptor of its socket.
const parentVariable = "GULM_RUN_PARENT"

// launch takes the lock, and becomes the command or its parent.
func (j *Job) launch(ctx context.Context, args []string) error {
	path, err := exec.LookPath(args[0])
	if err != nil { // before it waits for the lock
		return cannotRun(err)
	}
	name := filepath.Base(args[0])
	if !j.Has("lock") {
		j.Set("lock", name)
	}
	parent, role := takeParent(), []string{"--exec=" + name}
	if parent == nil {
		if j.MaxTime != 0 || j.Lease != 0 {
			return j.runAsParent()
		}
		role = append(role, "--alone")
	}
	g, err := j.daemon.Take(ctx, j.Options, j.sayWaiting, role...)
	if err != nil && line.AsFailure(err).Reason == line.NeedsParent {
		return j.runAsParent()
	}
	if err != nil {
		return err
	}
	defer g.Conn.Close()
	if err = j.prepare(g, parent); err == nil {
		err = cannotRun(&fs.PathError{Op: "execute", Path: path, Err: jobtree.ExecFile(path, args, os.Environ())})
	}
	_ = j.daemon.End(line.Cancel, g.ID, err.Error()) // else the lock is released at the exit, but with its minimum hold
	return err
}

// takeParent returns the socket that a parent has passed, nil for none. The command inherits nothing of it.
func takeParent() *os.File {
	fd, err := strconv.Atoi(os.Getenv(parentVariable))
	if err != nil {
		return nil
	}
	_ = os.Unsetenv(parentVariable) // never fails
	syscall.CloseOnExec(fd)
	_ = host.SetName(filepath.Base(os.Args[0])) // only for display
	return os.NewFile(uintptr(fd), "parent")
}

// prepare gives this process what the command is to inherit, and tells its parent of the job.
func (j *Job) prepare(g *line.Grant, parent *os.File) error {
	if !j.CommandOnly {
		fd, err := unix.Open(j.daemon.Path(names.FamilyDir, g.ID), unix.O_RDONLY, 0) // the lock descriptor, which stays open
		if err == nil {
			err = unix.Flock(fd, unix.LOCK_SH)
		}
		if err != nil {
			return fmt.Errorf("child processes could not keep the lock; mount the directory of the socket, not the socket alone: %w", err)
		}
	}
	err := setVariable(names.TokenVariable, strconv.FormatUint(g.Token, 10))
	if err == nil && j.Has("slots") {
		err = setVariable(names.SlotVariable, strconv.Itoa(g.Slot))
	}
	if err != nil || parent == nil {
		return err
	}

	// SIGKILL is the one signal that the parent cannot pass on. The setting belongs to a thread, and exec keeps only its own.
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	// The parent gets the kill mark as an open file, since that is removed with the session.
	mark, err := os.Open(j.daemon.Path(names.MarkDir, g.ID))
	if err != nil {
		return fmt.Errorf("cannot open the kill mark of the job: %w", err)
	}
	defer mark.Close()
	return os.NewSyscallError("sendmsg", unix.Sendmsg(int(parent.Fd()), []byte(g.ID), unix.UnixRights(int(mark.Fd())), nil, 0))
}

// setVariable leaves no other value in the environment: of two, some programs read the first and some the last.
func setVariable(name, value string) error {
	return errors.Join(os.Unsetenv(name), os.Setenv(name, value))
}

// cannotRun gives the error of a command that was not executed its exit status.
func cannotRun(err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return &line.Failure{Status: ExitNotFound, Reason: err.Error()}
	}
	return &line.Failure{Status: ExitCannotRun, Reason: err.Error()}
}
