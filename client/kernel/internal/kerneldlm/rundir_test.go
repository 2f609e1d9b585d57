package kerneldlm

import (
	"os"
	"testing"
)

// newRunDir returns a directory that is in memory if possible, like /run. The notes are replaced thousands of times, and ext4 writes each
// replacement to the disk.
func newRunDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "gulm-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
