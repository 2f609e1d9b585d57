package jobtree

import (
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// No lease is guarded until Open returns.
func TestOpen_DoesNotWaitForAFIFO(t *testing.T) {
	dir := t.TempDir()
	must(t, syscall.Mkfifo(filepath.Join(dir, "01"), 0o600))
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r, err := Open(dir, slog.New(slog.DiscardHandler))
		must(t, err)
		defer r.Close()
		if took := time.Since(began); took > 0 {
			t.Errorf("Open takes %v", took)
		}
	})
}

func TestOpen_RemovesWhatWasBeingWritten(t *testing.T) {
	for name, x := range map[string]struct {
		suffix string
		change func(string) string
		kept   bool
	}{
		"a whole record":   {"", func(s string) string { return s }, true},
		"a temporary file": {".new", func(s string) string { return s }, false},
		"half a record":    {"", func(s string) string { return s[:len(s)/2] }, false},
		"a wrong type":     {"", func(s string) string { return `{"deadline":"soon",` + s[1:] }, false},
	} {
		r := newFallbackRig(t)
		path := filepath.Join(r.dir, r.add(r.self, 0).ID)
		text, err := os.ReadFile(path)
		must(t, err)
		must(t, os.Remove(path))
		must(t, os.WriteFile(path+x.suffix, []byte(x.change(string(text))), 0o600))
		r.crash()
		if _, err := os.Stat(path + x.suffix); r.Has("s") != x.kept || (err == nil) != x.kept {
			t.Errorf("%s: has the job: %v; its file: %v", name, r.Has("s"), err)
		}
	}
}
