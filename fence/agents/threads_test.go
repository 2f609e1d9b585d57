package agents

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/proto/host"
)

func TestZombie_RunsWhileOneOfItsThreadsDoes(t *testing.T) {
	for state, want := range map[string]bool{"D": true, "Z": false} {
		dir := t.TempDir()
		thread := filepath.Join(dir, "task", "8")
		stat := []byte("8 (writer) " + state + strings.Repeat(" 7", 20))
		if err := errors.Join(os.MkdirAll(thread, 0o700), os.WriteFile(filepath.Join(thread, "stat"), stat, 0o600)); err != nil {
			t.Fatal(err)
		}
		if runs, err := anyThreadRuns(dir, host.ProcessStat{State: 'Z'}); runs != want || err != nil {
			t.Errorf("with a thread in state %s: runs = %v, error %v", state, runs, err)
		}
	}
}
