package jobtree

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestStreamID_NullDeviceOfAChroot has the path of the chroot in front, for a process outside.
func TestStreamID_NullDeviceOfAChroot(t *testing.T) {
	root := t.TempDir()
	for name, isStream := range map[string]bool{"dev/null": false, "dev/null.log": true, "mydev/null": true} {
		path := filepath.Join(root, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		f, err := os.Create(path)
		must(t, err)
		if id := StreamID(os.Getpid(), int(f.Fd())); (id != "") != isStream {
			t.Errorf("%s has the ID %q", name, id)
		}
		must(t, f.Close())
	}
}

func TestReadPlainly_FilesOfAnyLength(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for _, length := range []int{0, 1, 2048, 2049, 10_000} {
		want := strings.Repeat("0123456", length)[:length]
		if err := os.WriteFile(path, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readPlainly(path); err != nil || string(got) != want {
			t.Errorf("%d bytes: read %d, %v", length, len(got), err)
		}
	}
}

func TestProcess_ReusedPIDIsAnother(t *testing.T) {
	child := startSleep(t)
	former := Process{child.PID, child.Started - 1}
	must(t, former.Signal(syscall.SIGKILL))
	if former.Alive() || !child.Alive() {
		t.Errorf("alive: the former process %v, the present one %v", former.Alive(), child.Alive())
	}
}
