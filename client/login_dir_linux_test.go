package client

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLoginDir_SkipsASharedDirectory(t *testing.T) {
	base := t.TempDir()
	t.Setenv("XDG_RUNTIME_DIR", base)
	t.Setenv("TMPDIR", t.TempDir())
	cfg := &Config{Cluster: base}
	own := filepath.Dir(openLoginDir(cfg))
	wantEqual(t, "base", filepath.Dir(own), base)
	wantErr(t, os.Chmod(own, 0o777), nil)
	other := openLoginDir(cfg)
	wantErr(t, os.Remove(other), nil) // that of root is in /run
	wantEqual(t, "uses the shared directory", filepath.Dir(other) == own, false)
}
