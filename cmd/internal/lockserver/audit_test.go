package lockserver

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestAuditLog: lines with the key audit, and no others, also go to a file, which may be renamed.
func TestAuditLog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	var all bytes.Buffer
	audit := newAuditHandler(slog.NewTextHandler(&all, &slog.HandlerOptions{Level: slog.LevelWarn}), path)
	log := slog.New(audit)
	log.Info("node logged in", "node", "fs01")
	log.Warn("call refused", "audit", true, "address", "192.0.2.7")
	audit.queue.Flush(time.Minute)
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	log.With("audit", true).Info("operator call", "call", "ForceExpire")
	audit.queue.Flush(time.Minute)

	if n := strings.Count(all.String(), "\n"); n != 1 {
		t.Errorf("the log has %d lines:\n%s", n, all.String())
	}
	for file, want := range map[string]string{path + ".1": `"address":"192.0.2.7"`, path: `"call":"ForceExpire"`} {
		text, err := os.ReadFile(file)
		if err != nil || strings.Count(string(text), "\n") != 1 || !strings.Contains(string(text), want) {
			t.Errorf("%s: %v, %q, want %s", file, err, text, want)
		}
	}

	if err := os.RemoveAll(filepath.Dir(path)); err != nil {
		t.Fatal(err)
	}
	log.Info("operator call", "audit", true)
	audit.queue.Flush(time.Minute)
	if !strings.Contains(all.String(), "audit log cannot be written") {
		t.Errorf("a line was lost in silence:\n%s", all.String())
	}
}
