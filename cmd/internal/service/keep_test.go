package service

import (
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

const dirEnv = "TEST_BRIDGE_DIR"

// startBridge starts a process that waits as the bridge of this one, and returns its run directory.
func startBridge(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), dirEnv+"="+dir, pidEnv+"="+strconv.Itoa(os.Getpid()))
	ready, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	if _, err := io.Copy(io.Discard, ready); err != nil || !BridgeExists(dir) {
		t.Fatalf("no bridge: %v", err)
	}
	return dir
}

// If systemd is slow to kill it, the bridge of a stopped lock server would log in, count for the quorum, and then vanish.
func TestKeep_StopLeavesNoBridge(t *testing.T) {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	_, own := path.Split(strings.TrimSpace(string(groups)))
	for name, c := range map[string]struct {
		systemctl, unit string
		remains, fails  bool
	}{
		"a stop":                  {systemctl: "echo 1 " + own + " stop running", unit: own},
		"systemd does not answer": {systemctl: "exit 1", unit: own, remains: true, fails: true},
		"another unit's process":  {systemctl: "echo 1 other.service stop running", unit: "other.service", remains: true},
	} {
		t.Run(name, func(t *testing.T) {
			bin := t.TempDir()
			if err := os.WriteFile(filepath.Join(bin, "systemctl"), []byte("#!/bin/sh\n"+c.systemctl+"\n"), 0o700); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", bin)
			dir := startBridge(t)
			if err := KeepBridge(dir, c.unit); (err != nil) != c.fails {
				t.Errorf("Keep: %v", err)
			}
			if BridgeExists(dir) != c.remains {
				t.Errorf("the bridge remains: %v, want %v", !c.remains, c.remains)
			}
		})
	}
}
