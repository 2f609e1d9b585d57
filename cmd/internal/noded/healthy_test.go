//go:build e2e

package noded

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/cmd/internal/testbed"
)

// TestDaemon_NeedsOnlyWhatLocksNeed: without a directory for temporary files, and although no process that it starts
// would succeed, the daemon logs in and serves. A probe that needed either would fail its first attempt.
func TestDaemon_NeedsOnlyWhatLocksNeed(t *testing.T) {
	f := newServers(t, 1, "n1")
	bin := t.TempDir()
	f.Must(os.WriteFile(filepath.Join(bin, "true"), []byte("#!/bin/sh\nexit 1\n"), 0o755))
	f.nodeEnv = []string{"TMPDIR=" + filepath.Join(bin, "missing"), "PATH=" + bin + ":" + os.Getenv("PATH")}
	f.startNode("n1")
	f.awaitNode("n1")
	f.holder("a", "n1").reads(t, "held")
	f.noneFenced()
}

// TestDaemon_RemembersServers: the only server in its settings is down when the daemon is restarted.
func TestDaemon_RemembersServers(t *testing.T) {
	f := newServers(t, 3, "n1")
	start := func() {
		m, err := f.AddMachine("n1")
		f.Must(err)
		args := m.NodeCommand().Args
		args[slices.Index(args, "--servers")+1] = f.Addresses()[0]
		f.start("n1", nil, args[0], args[1:]...)
	}
	start()
	f.awaitNode("n1")
	a := f.holder("a", "n1")
	a.reads(t, "held")
	f.Kill(f.Servers[0])
	f.procs["n1"].End(syscall.SIGKILL)
	start()

	b := f.holder("b", "n1")
	b.reads(t, "in")
	a.say(t, "logout")
	a.reads(t, "out")
	b.reads(t, "held")
	f.noneFenced()
}

func TestDaemon_RecordsServersForTheNextBoot(t *testing.T) {
	dir := t.TempDir()
	f := newServers(t, 1, "n1")
	m, err := f.AddMachine("n1")
	f.Must(err)
	args := append(m.NodeCommand().Args, "--state-dir", dir)
	f.start("n1", nil, args[0], args[1:]...)
	f.awaitNode("n1")
	cluster := args[slices.Index(args, "--cluster")+1]
	testbed.AwaitKernel(t, "the record of the lock servers", func() bool { return len(settings.PeekKnownServers(dir, cluster, nil).Servers) == 1 })
}
