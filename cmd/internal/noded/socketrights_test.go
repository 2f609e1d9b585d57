//go:build e2e

package noded

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/server/servertest"
)

// awaitSocket waits until the socket of the lockspace jobs has a group and a mode.
func (h *heir) awaitSocket(gid int, mode os.FileMode) {
	h.t.Helper()
	h.eventually(fmt.Sprintf("a socket with group %d and mode %v", gid, mode), func() bool {
		info, err := os.Stat(filepath.Join(h.runDir("n1"), "lockspace-jobs.sock"))
		return err == nil && int(info.Sys().(*syscall.Stat_t).Gid) == gid && info.Mode().Perm() == mode
	})
}

// Package accounts tests that the real getent answers as this one does.
func TestSocket_GroupOfADirectoryThatFails(t *testing.T) {
	h := newHeir(t, inheritedLease)
	bin, gid := t.TempDir(), os.Getegid()
	if os.Geteuid() == 0 {
		gid = 4242
	}
	directory := func(script string) {
		h.put(filepath.Join(bin, "answer"), script)
	}
	h.Must(os.WriteFile(filepath.Join(bin, "getent"), []byte("#!/bin/sh\n. "+bin+"/answer\n"), 0o700))
	h.nodeEnv = append(h.nodeEnv, "PATH="+bin+":"+os.Getenv("PATH"))
	h.put(h.toml(), h.good+"[[socket]]\nlockspace = \"jobs\"\ngroup = \"site-dba\"\n")
	const stopped, hung = "exit 2", "exec sleep 600"
	up := fmt.Sprintf(`[ "$2" = site-dba ] && echo site-dba:*:%d:`, gid)

	directory(stopped)
	h.job.End(syscall.SIGKILL)
	h.daemon.End(syscall.SIGTERM)
	h.startDaemon()
	h.awaitSocket(os.Getegid(), 0o600)
	directory(up)
	h.awaitSocket(gid, 0o660)

	h.job = h.run("n1", "echo held; while read line; do echo $line; done")
	h.job.reads(t, "held")
	h.awaitRecord()
	for script, shown := range map[string]string{stopped: "site-dba", hung: h.toml()} {
		directory(script)
		h.restart()
		h.wantTakenOver(script, shown)
		h.WaitLog(h.daemon.Command, "is not known, will retry")
		h.awaitSocket(gid, 0o660)
	}
	directory(up)
	h.restart()
	h.wantTakenOver("up again", "")
}

func TestUserName_FitsALogin(t *testing.T) {
	bin, longest := t.TempDir(), strings.Repeat("x", servertest.MemberMaxUser)
	script := fmt.Sprintf("#!/bin/sh\ncase $2 in 1900000001) echo %s:*:$2:0: ;; *) echo %[1]sx:*:$2:0: ;; esac\n", longest)
	if err := os.WriteFile(filepath.Join(bin, "getent"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
	if fits, long := userName(1900000001), userName(1900000002); fits != longest || long != "1900000002" {
		t.Errorf("got %q and %q", fits, long)
	}
}
