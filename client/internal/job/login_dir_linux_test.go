package job

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/client/internal/checktest"
)

func TestLoginDir_SkipsASharedDirectory(t *testing.T) {
	base := t.TempDir()
	t.Setenv("XDG_RUNTIME_DIR", base)
	t.Setenv("TMPDIR", t.TempDir())
	own := filepath.Dir(LoginDir(base, "", ""))
	checktest.Equal(t, "base", filepath.Dir(own), base)
	checktest.Err(t, os.Chmod(own, 0o777), nil)
	other := LoginDir(base, "", "")
	checktest.Err(t, os.Remove(other), nil) // that of root is in /run
	checktest.Equal(t, "uses the shared directory", filepath.Dir(other) == own, false)
}

func TestFormer_LoginsStayOutOfSharedDirectories(t *testing.T) {
	dir := t.TempDir()
	for mode, want := range map[os.FileMode]bool{0o700: true, 0o770: false, 0o707: false} {
		checktest.Err(t, os.Chmod(dir, mode), nil)
		checktest.Equal(t, fmt.Sprint("uses a directory with mode ", mode), isOwnFolder(dir), want)
	}
}
