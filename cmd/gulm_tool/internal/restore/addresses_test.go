package restore

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestWriteHistory_KeepsAddresses: a server's addresses outlast its moves, also across a fork of the history.
func TestWriteHistory_KeepsAddresses(t *testing.T) {
	dir := t.TempDir()
	if err := RecordAddresses(dir, Addresses{"lk9": {"192.0.2.9:1"}}); err != nil {
		t.Fatal(err)
	}
	for i, address := range []string{"192.0.2.1", "192.0.2.7"} {
		b := backupAt(t, 1)
		v := &b.Versions[0]
		v.At, v.Source.Nodes = int64(i), bytes.Replace(v.Source.Nodes, []byte("192.0.2.1"), []byte(address), 1)
		if err := WriteHistory(dir, (&Plan{backup: b, dir: directoryAt(t, 0)}).Saved(), nil); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := fmt.Sprint(ReadAddresses(dir)), "map[lk1:[192.0.2.1:40040 192.0.2.7:40040] lk9:[192.0.2.9:1]] []"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestReadAddresses_NamesDamagedFiles(t *testing.T) {
	for _, name := range []string{HistoryFile, "lk1.bundle", "nodes.ccs.before-2"} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, warnings := ReadAddresses(dir); len(warnings) != 1 || !strings.Contains(warnings[0], name) {
			t.Errorf("%s: %q", name, warnings)
		}
	}
}
