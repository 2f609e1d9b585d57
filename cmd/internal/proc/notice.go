package proc

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
)

const (
	// writeTimeout is how long a line waits for room in a pipe or terminal.
	writeTimeout = time.Minute
	// maxWriters bounds the descriptors and threads that unfinished writes occupy. All leased jobs of a node may be killed together.
	maxWriters = 1024
	// writersPart: with a low limit of open files they take at most that part of it, and leave the rest of the reserve to the kill.
	writersPart = 8
)

var (
	// holders is for Hold, which must leave writers to the kills.
	writers, holders = semaphore.NewWeighted(maxWriters), semaphore.NewWeighted(maxWriters)
	errUnsupported   = errors.New("this kind of file is not written to")
)

// NoticeTarget is the standard error of some processes.
type NoticeTarget struct {
	// Processes has at least one.
	Processes []jobtree.Process
	// Stream is the jobtree.StreamID of a file that the user could write to. Any descriptor of any of the processes may have it.
	// If none has, or it is "", the target is descriptor 2 of the first process, provided that this runs as the user.
	Stream string
	UID    int
}

// NoticeSender writes the lines for kills that happen together. It is safe for concurrent use.
//
// A line reaches pipes, terminals, Unix sockets and files on local file systems; the daemon must not wait for any other file system. It is
// lost if a socket is full, or after writeTimeout. Without CAP_SYS_PTRACE it reaches only the jobs of the daemon's own user, and may not
// reach sockets.
type NoticeSender struct {
	// mounts returns the types of this process's mounts by their IDs. A host may have thousands, so they are read once. Linux reuses
	// the IDs, so a Sender must not be kept.
	mounts func() map[string]string
}

// NewNoticeSender returns a Sender.
func NewNoticeSender() *NoticeSender {
	return &NoticeSender{mounts: sync.OnceValue(func() map[string]string { return mountTypes(os.Getpid()) })}
}

// Send begins to write a line, after which the processes may be killed. The channel is closed when the line is written, or the
// write has blocked or failed. It is nil if nothing is left to do. failed may be called later, from another goroutine.
func (n *NoticeSender) Send(to NoticeTarget, line string, failed func(error)) (settled <-chan struct{}) {
	notice, err := n.open(to, writers)
	if err != nil {
		failed(err)
	}
	if notice == nil {
		return nil
	}
	return notice.Write(notice.stream.Process, line, failed)
}

// Notice is a borrowed standard error, which takes one line.
type Notice struct {
	stream  stream
	fd, uid int
	// release frees its share of the descriptors.
	release func()
}

// Hold borrows a standard error for a line that may be due when no process has it any more. Its reader gets no end of file until Write
// or Close. The result is nil if that is not possible.
func (n *NoticeSender) Hold(to NoticeTarget) *Notice {
	notice, _ := n.open(to, holders)
	return notice
}

// open returns nil without an error if there is nothing to write to.
func (n *NoticeSender) open(to NoticeTarget, share *semaphore.Weighted) (*Notice, error) {
	s, found := to.find()
	if !found {
		return nil, nil
	}
	weight := int64(writersPart*maxWriters/max(OpenFiles(), 1) + 1)
	if !share.TryAcquire(weight) {
		return nil, fmt.Errorf("%s: too many writes are blocked", s.link)
	}
	fd, err := s.borrow(to.UID, n.mounts)
	if err != nil {
		share.Release(weight)
		return nil, fmt.Errorf("%s: %w", s.link, err)
	}
	return &Notice{s, fd, to.UID, func() { share.Release(weight) }}, nil
}

// Write is NoticeSender.Send in the name of a living process. It closes the notice.
func (n *Notice) Write(sender jobtree.Process, line string, failed func(error)) (settled <-chan struct{}) {
	var err error
	if n.stream.isSocket() { // at once, while the sender is alive
		err = sendAs(n.fd, line+"\n", stream{Process: sender}.credential(n.uid))
	}
	done := make(chan struct{})
	settle := sync.OnceFunc(func() { close(done) })
	go func() { // not awaited: the write may block
		defer n.Close()
		defer settle()
		if !n.stream.isSocket() {
			err = writeTo(n.fd, line+"\n", settle)
		}
		if err != nil {
			failed(fmt.Errorf("%s: %w", n.stream.link, err))
		}
	}()
	return done
}

// Close gives the standard error back. It does nothing for nil.
func (n *Notice) Close() {
	if n != nil {
		go func() { // not awaited: it may block
			defer n.release()
			_ = unix.Close(n.fd)
		}()
	}
}

// writeTo calls blocked before it waits for a reader. It uses no os.File, which could change the blocking mode that fd shares with
// the target.
func writeTo(fd int, text string, blocked func()) error {
	if !takesText(fd) {
		return errUnsupported
	}
	for began := time.Now(); time.Since(began) < writeTimeout; time.Sleep(time.Second / 10) {
		if ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0); ready > 0 {
			_, err := unix.Write(fd, []byte(text))
			return err
		}
		blocked()
	}
	return os.ErrDeadlineExceeded
}

// takesText reports whether a write by root does no more than one by any user. Other devices may take it as a privileged command, and
// it would not clear a set-user-ID bit.
func takesText(fd int) bool {
	var file unix.Stat_t
	if unix.Fstat(fd, &file) != nil {
		return false
	}
	switch file.Mode & unix.S_IFMT {
	case unix.S_IFIFO, unix.S_IFREG:
		return file.Mode&(unix.S_ISUID|unix.S_ISGID) == 0
	case unix.S_IFCHR:
		_, err := unix.IoctlGetTermios(fd, unix.TCGETS)
		return err == nil
	}
	return false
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
