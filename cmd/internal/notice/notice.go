// Package notice writes a line to the standard error of another process, which is about to be killed.
//
// The caller never waits for the reader or for a file system, not even at its exit: a write that can block is made by a child
// process. That child has the identity of the stream's user, because some files check the privileges of each writer.
package notice

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/fence/procstat"
)

const (
	// writeTimeout is how long the child may be blocked.
	writeTimeout = time.Minute
	// toDescriptor rejects devices other than terminals.
	toDescriptor = `{ [ -t 1 ] || [ -p /proc/self/fd/1 ] || [ -f /proc/self/fd/1 ]; } && printf %s "$LINE"`
	// toPath makes sure that the path still leads to the same file.
	toPath = `[ -f "$FILE" ] && exec 3>>"$FILE" && [ "$(stat -Lc %i /proc/self/fd/3)" = "$INODE" ] && printf %s "$LINE" >&3`
)

// Target is the standard error of some processes.
type Target struct {
	// Processes has at least one.
	Processes []jobtree.Process
	// Stream is the jobtree.StreamID of a file that the user could write to. Any descriptor of any of the processes may have it.
	// If none has, or it is "", the target is descriptor 2 of the first process, provided that this runs as the user.
	Stream string
	UID    int
}

// Send begins to write a line, after which the processes may be killed. The channel is closed when the line is written, or the
// write has blocked or failed. It is nil if nothing is left to do. failed may be called later, from another goroutine.
func Send(to Target, line string, failed func(error)) (settled <-chan struct{}) {
	s, found := to.find()
	if !found {
		return nil
	}
	w, err := s.prepare(to.UID, line+"\n")
	if err != nil {
		failed(fmt.Errorf("%s: %w", s.link, err))
	}
	if w == nil {
		return nil
	}
	done := make(chan struct{})
	go func() { // not awaited: a child in a hung file system survives SIGKILL
		if err := w.run(sync.OnceFunc(func() { close(done) })); err != nil {
			failed(fmt.Errorf("%s: %w", s.link, err))
		}
	}()
	return done
}

// writer is a child that has not started yet.
type writer struct {
	script string
	env    []string
	user   *syscall.Credential
	// fd becomes its standard output, and is closed by start. It is -1 for none.
	fd int
}

// prepare does all that needs the process alive. It returns nil if that has completed the write.
func (s stream) prepare(uid int, text string) (*writer, error) {
	kind := s.kind()
	if kind == unsupported {
		return nil, errors.New("this kind of file is not written to")
	}
	w := &writer{script: toDescriptor, env: []string{"PATH=/usr/bin:/bin", "LINE=" + text}, user: s.credential(uid), fd: -1}
	if kind == sharedFile {
		w.script, w.env = toPath, append(w.env, "FILE="+s.link, "INODE="+s.info("ino"))
		return w, nil
	}
	var err error
	if w.fd, err = s.borrow(uid); err != nil {
		return nil, err
	}
	if kind == socket {
		err = sendAs(w.fd, text, &unix.Ucred{Pid: int32(s.PID), Uid: w.user.Uid, Gid: w.user.Gid})
		go func() { _ = unix.Close(w.fd) }() // it may linger
		return nil, err
	}
	return w, nil
}

// sendAs writes to a Unix socket in the name of a process. journald assigns each line to the unit of its sender.
func sendAs(fd int, text string, sender *unix.Ucred) error {
	if domain, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN); err != nil || domain != unix.AF_UNIX {
		return errors.New("not a Unix socket")
	}
	const flags = unix.MSG_DONTWAIT | unix.MSG_NOSIGNAL
	err := unix.Sendmsg(fd, []byte(text), unix.UnixCredentials(sender), nil, flags)
	if errors.Is(err, unix.EPERM) && int(sender.Uid) == os.Geteuid() {
		return unix.Sendmsg(fd, []byte(text), nil, nil, flags)
	}
	return err
}

// starting keeps the forks for many jobs from occupying all threads of the caller.
var starting sync.Mutex

// start uses no os.File, which could change the blocking mode that fd shares with the target.
func (w *writer) start() (*os.Process, error) {
	starting.Lock()
	defer starting.Unlock()
	if w.fd >= 0 {
		defer unix.Close(w.fd)
	}
	const closed = ^uintptr(0)
	attr := &syscall.ProcAttr{Dir: "/", Env: w.env, Files: []uintptr{closed, uintptr(w.fd), closed}, Sys: &syscall.SysProcAttr{Setsid: true}}
	if int(w.user.Uid) != os.Geteuid() {
		attr.Sys.Credential = w.user
	}
	pid, err := syscall.ForkExec("/bin/sh", []string{"sh", "-c", w.script}, attr)
	if err != nil {
		return nil, fmt.Errorf("start /bin/sh: %w", err)
	}
	return os.FindProcess(pid)
}

// run returns when the child has exited. It calls settle as soon as the child needs more than CPU time.
func (w *writer) run(settle func()) error {
	defer settle()
	child, err := w.start()
	if err != nil {
		return err
	}
	timeout := time.AfterFunc(writeTimeout, func() { _ = child.Kill() })
	defer timeout.Stop()
	for isRunnable(child.Pid) {
		time.Sleep(time.Millisecond)
	}
	settle()
	state, err := child.Wait()
	if err == nil && !state.Success() {
		return fmt.Errorf("the write has failed (%v)", state)
	}
	return err
}

func isRunnable(pid int) bool {
	stat, err := procstat.Process(pid)
	return err == nil && stat.State == 'R'
}
