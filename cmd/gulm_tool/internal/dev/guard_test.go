package dev

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/runcmd"
)

func TestMain(m *testing.M) {
	RunGuard()
	os.Exit(m.Run())
}

func TestGuard_ReturnsTheStatusThatAShellWould(t *testing.T) {
	for want, args := range map[int][]string{
		0:                    {"true"},
		7:                    {"sh", "-c", "exit 7"},
		killedBy + 9:         {"sh", "-c", "kill -9 $$"},
		runcmd.ExitNotFound:  {"no-such-command"},
		runcmd.ExitCannotRun: {os.DevNull},
	} {
		if got, err := runGuarded(args, os.Environ(), nil); got != want || err != nil {
			t.Errorf("%q gives %d, %v; want %d", args, got, err, want)
		}
	}
}

func TestGuard_LeavesNoOrphan(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	if status, err := runGuarded([]string{"sh", "-c", `sleep 60 & echo $! >"$0"`, file}, os.Environ(), nil); status != 0 || err != nil {
		t.Fatalf("status %d, %v", status, err)
	}
	pid, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat("/proc/" + strings.TrimSpace(string(pid))); err == nil {
		t.Errorf("process %s has outlived the command", pid)
	}
}
