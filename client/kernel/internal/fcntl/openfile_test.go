package fcntl

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/ranges"
)

// The real /proc/locks tells the locks of a process from those of an open file.
func TestOfOpenFile_RealKernel(t *testing.T) {
	fd, err := unix.MemfdCreate("locks", unix.MFD_CLOEXEC) // on an overlay, stat may show another inode number
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	lock := func(command int, kind int16, start, length int64) error {
		return unix.FcntlFlock(uintptr(fd), command, &unix.Flock_t{Type: kind, Start: start, Len: length})
	}
	var stat unix.Stat_t
	err = errors.Join(unix.Fstat(fd, &stat),
		lock(unix.F_SETLK, unix.F_WRLCK, 0, 1), lock(unix.F_SETLK, unix.F_RDLCK, 2, 1),
		lock(unix.F_OFD_SETLK, unix.F_RDLCK, 2, 1), lock(unix.F_OFD_SETLK, unix.F_WRLCK, 9, 0))
	if err != nil {
		t.Fatal(err)
	}
	text, err := readProcLocks()
	if err != nil {
		t.Fatal(err)
	}
	for s, want := range map[ranges.Span]bool{
		ranges.NewSpan(0, 0, ranges.Write):          false,
		ranges.NewSpan(2, 2, ranges.Read):           false, // both have it
		ranges.NewSpan(5, 5, ranges.Write):          false, // neither has it
		ranges.NewSpan(9, ranges.Max, ranges.Write): true,
	} {
		if got := listedForOpenFile(string(text), heldSpans{stat.Ino: {s}}, uint32(os.Getpid())); got != want {
			t.Errorf("%v: %v in\n%s", s, got, text)
		}
	}
}

// A line that two readings in a row skip is still found, and a list that does not change is read only twice.
func TestReadListing(t *testing.T) {
	for _, readings := range [][]string{{"a\nb\n", "a\nb\n"}, {"x\na\n", "y\na\n", "a\nb\n", "a\nb\n"}} {
		opened := 0
		text, err := readListing(func() (io.ReadCloser, error) {
			opened++
			return io.NopCloser(strings.NewReader(readings[min(opened, len(readings))-1])), nil
		})
		if err != nil || !strings.Contains(string(text), "b\n") || opened != len(readings) {
			t.Errorf("%q: %q after %d readings, %v", readings, text, opened, err)
		}
	}
}
