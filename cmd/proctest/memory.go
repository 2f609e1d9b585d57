package proctest

import (
	"os"
	"testing"
)

// MemoryDir is t.TempDir in memory, if this host has /dev/shm. It is for small files that a test syncs or replaces
// thousands of times. They may not be executable.
func MemoryDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "gulm-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
