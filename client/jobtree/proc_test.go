//go:build linux

package jobtree

import (
	"os"
	"path/filepath"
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
