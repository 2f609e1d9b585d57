package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestRead_limit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if _, err := ReadFile(path, 4); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
	for _, text := range []string{"", "1234"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if data, err := ReadFile(path, 4); err != nil || string(data) != text {
			t.Errorf("%q: %q, %v", text, data, err)
		}
	}
	if err := os.Truncate(path, 3<<30); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{path, "/dev/zero", "/proc/self/status"} {
		if _, err := ReadFile(path, 4); !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// newFIFO forgets the pipes of earlier tests: within one clock tick a new FIFO can get both the inode and the time of a removed one.
func newFIFO(t *testing.T) string {
	t.Helper()
	drained = pipes{}
	path := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRead_pipe(t *testing.T) {
	path := newFIFO(t)
	synctest.Test(t, func(t *testing.T) { // a short real deadline could pass before the read begins
		if _, err := ReadFile(path, MaxLine); err == nil || !strings.Contains(err.Error(), "nothing writes") {
			t.Errorf("without a writer: %v", err)
		}
	})

	writer, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := read(path, MaxLine, 10*time.Millisecond); err == nil || !strings.Contains(err.Error(), "did not end") {
		t.Errorf("with a silent writer: %v", err)
	}

	// This reader keeps the text in the pipe after the writer has gone.
	keeper, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer keeper.Close()
	_, err = writer.WriteString("text")
	if err := errors.Join(err, writer.Close()); err != nil {
		t.Fatal(err)
	}
	if data, err := ReadFile(path, MaxLine); err != nil || string(data) != "text" {
		t.Errorf("with a writer: %q, %v", data, err)
	}
}

func TestRead_pipeAgain(t *testing.T) {
	for _, text := range []string{"key", ""} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		_, err = w.WriteString(text)
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		for range 2 { // an empty one must fail without a wait
			data, err := read(fmt.Sprint("/dev/fd/", r.Fd()), MaxLine, time.Hour)
			if string(data) != text || (err != nil) != (text == "") {
				t.Errorf("%q: %q, %v", text, data, err)
			}
			clear(data)
		}
		_ = r.Close()
	}
}

func TestRead_lateWriter(t *testing.T) {
	path := newFIFO(t)
	expect := func(want string) {
		t.Helper()
		if data, err := ReadFile(path, MaxLine); err != nil || string(data) != want {
			t.Fatalf("%q, %v, want %q", data, err, want)
		}
	}
	time.AfterFunc(1500*time.Millisecond, func() { _ = os.WriteFile(path, []byte("first"), 0o600) })
	expect("first")
	expect("first")

	keeper, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer keeper.Close()
	if err := os.WriteFile(path, []byte("renewed"), 0o600); err != nil {
		t.Fatal(err)
	}
	expect("renewed")
	expect("renewed")
}
