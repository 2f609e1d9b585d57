package soak

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"
)

// logPipe carries the output of a daemon to its log file, as a container's log driver does.
type logPipe struct {
	r, w, file *os.File
	// copied gets the result of the reader. It is nil while there is none.
	copied chan error
}

func newLogPipe(path string) (p *logPipe, err error) {
	p = &logPipe{}
	if p.file, err = os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	if p.r, p.w, err = os.Pipe(); err != nil {
		return nil, errors.Join(err, p.file.Close())
	}
	return p, p.resume()
}

// Write appends to the file, without the zeros with which block has filled the pipe.
func (p *logPipe) Write(b []byte) (int, error) {
	_, err := p.file.Write(bytes.ReplaceAll(b, []byte{0}, nil))
	return len(b), err
}

// resume starts the reader, unless it runs.
func (p *logPipe) resume() error {
	if p.copied != nil {
		return nil
	}
	err := p.r.SetReadDeadline(time.Time{})
	p.copied = make(chan error, 1)
	go func() {
		_, err := io.Copy(p, p.r)
		p.copied <- err
	}()
	return err
}

// block stops the reader and fills the pipe, so that the daemon's next write blocks.
func (p *logPipe) block() error {
	if err := p.r.SetReadDeadline(time.Now()); err != nil {
		return err
	}
	err := <-p.copied
	if p.copied = nil; !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	// O_NONBLOCK on w itself would apply to the daemon too.
	fd, err := syscall.Open(fmt.Sprint("/proc/self/fd/", p.w.Fd()), syscall.O_WRONLY|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("open", err)
	}
	for size := 4096; size > 0 && err == nil; {
		if _, err = syscall.Write(fd, make([]byte, size)); errors.Is(err, syscall.EAGAIN) {
			size, err = size/2, nil
		}
	}
	return errors.Join(os.NewSyscallError("write", err), syscall.Close(fd))
}

// close copies the rest. The daemon must have exited.
func (p *logPipe) close() error {
	err := errors.Join(p.resume(), p.w.Close())
	return errors.Join(err, <-p.copied, p.r.Close(), p.file.Close())
}
