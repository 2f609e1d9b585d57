package host

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"
)

// Limits in bytes.
const (
	// MaxLine is for files with one short record, such as a process ID or a password.
	MaxLine = 4 << 10
	// MaxText is for settings and similar files.
	MaxText = 4 << 20
	// MaxPEM is for certificates, keys and revocation lists.
	MaxPEM = 32 << 20
	// MaxState is for files that grow with the number of locks.
	MaxState = 1 << 30
)

const (
	// writerPause is the time between two looks for the writer of a FIFO.
	writerPause = 20 * time.Millisecond
	// streamWait is how long a pipe or terminal may take, or a FIFO be without a writer. The writer may be asking for a password.
	streamWait = 30 * time.Second
)

// ErrTooLarge is the cause of the error for a file above the limit.
var ErrTooLarge = errors.New("file is too large")

// ReadFile is os.ReadFile for a file of at most limit bytes. Pipes work if they get a writer within 30 seconds, and end within 30 more.
// A pipe that has no writer any more gives what this process read from it last. The error is an *fs.PathError.
func ReadFile(path string, limit int64) ([]byte, error) { return read(path, limit, streamWait) }

func read(path string, limit int64, wait time.Duration) ([]byte, error) {
	// Without O_NONBLOCK the open of a FIFO waits for a writer.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	fail := func(err error) ([]byte, error) { return nil, &fs.PathError{Op: "read", Path: path, Err: err} }
	tooLarge := fmt.Errorf("%w: more than %d bytes", ErrTooLarge, limit)
	if info.Mode().IsRegular() && info.Size() > limit {
		return fail(tooLarge)
	}
	deadline := time.Now().Add(wait)
	if !info.Mode().IsRegular() {
		_ = f.SetReadDeadline(deadline) // fails for files whose reads never wait
	}

	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	isPipe := info.Mode()&fs.ModeNamedPipe != 0
	// A pipe without a writer looks like an empty file.
	for isPipe && err == nil && len(data) == 0 {
		if data = drained.recall(info); data != nil {
			break
		}
		if !hasName(path) || time.Now().After(deadline) {
			return fail(errors.New("it is a pipe that nothing writes to"))
		}
		time.Sleep(writerPause)
		_ = f.SetReadDeadline(time.Now().Add(wait)) // a late writer has the whole time
		data, err = io.ReadAll(io.LimitReader(f, limit+1))
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fail(fmt.Errorf("it is a pipe or device that did not end within %v", wait))
	case err != nil:
		return nil, err
	case int64(len(data)) > limit:
		return fail(tooLarge)
	case isPipe:
		if written, err := f.Stat(); err == nil { // with the time of the last write
			drained.remember(written, data)
		}
	}
	return data, nil
}
