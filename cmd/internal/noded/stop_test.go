//go:build e2e

package noded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// fakeSystemd is what the node daemon sees of it: a command and a socket for notifications.
type fakeSystemd struct {
	t      *testing.T
	dir    string
	states chan string
}

func newSystemd(t *testing.T) *fakeSystemd {
	t.Helper()
	s := &fakeSystemd{t: t, dir: t.TempDir(), states: make(chan string, 4096)}
	s.write("systemctl", "#!/bin/sh\necho \"$*\" >> "+s.dir+"/calls\ncat "+s.dir+"/$1 2> /dev/null\n")
	s.write("is-system-running", "degraded\n")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(s.dir, "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	go func() { // the kernel may queue only five seconds of notifications, and then blocks the daemon
		b := make([]byte, 4096)
		for n, err := conn.Read(b); err == nil; n, err = conn.Read(b) {
			s.states <- string(b[:n])
		}
	}()
	return s
}

func (s *fakeSystemd) write(name, text string) {
	s.t.Helper()
	if err := writeExecutable(filepath.Join(s.dir, name), text); err != nil {
		s.t.Fatal(err)
	}
}

// job sets the job that systemd has for the unit.
func (s *fakeSystemd) job(kind string) { s.write("list-jobs", "4711 "+unit+" "+kind+" running\n") }

func (s *fakeSystemd) calls() string {
	s.t.Helper()
	calls, err := os.ReadFile(filepath.Join(s.dir, "calls"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		s.t.Fatal(err)
	}
	return string(calls)
}

// awaits returns when the daemon has sent a notification that begins with state.
func (s *fakeSystemd) awaits(state string) {
	s.t.Helper()
	for timeout := time.After(proctest.Deadline); ; {
		select {
		case got := <-s.states:
			if strings.HasPrefix(got, state) {
				return
			}
		case <-timeout:
			s.t.Fatalf("no notification %s within %v", state, proctest.Deadline)
		}
	}
}

// startUnit starts the node daemon of a node as systemd does.
func (f *farm) startUnit(s *fakeSystemd, node string) *command {
	f.t.Helper()
	f.nodeEnv = []string{service.NotifyEnv + "=" + filepath.Join(s.dir, "notify"), "PATH=" + s.dir + ":" + os.Getenv("PATH")}
	p := f.startNode(node)
	s.awaits("READY=1")
	return p
}

// managed is a cluster in which systemd manages the daemon of n1, where a program holds the lock.
func managed(t *testing.T, options ...string) (f *farm, s *fakeSystemd, noded, holder *command) {
	t.Helper()
	f = newServers(t, 1, "n1")
	s = newSystemd(t)
	noded = f.startUnit(s, "n1")
	holder = f.holder("a", "n1", options...)
	holder.reads(t, "held")
	return f, s, noded, holder
}

// TestStop_restartForAnUpgrade: the next process takes over, and the program does not notice.
func TestStop_restartForAnUpgrade(t *testing.T) {
	f, s, noded, a := managed(t)
	s.job("restart")
	noded.Signal(syscall.SIGTERM)
	<-noded.Exited
	f.startUnit(s, "n1")
	f.eventually("locks to be safe", func() bool {
		a.say(t, "valid")
		line, _ := a.reads(t, "valid")
		return line == "valid <nil> safe"
	})
	f.noneFenced()
}

// TestStop_refusedWhileNeeded: systemctl stop fails, since the daemon replaces it with a start.
func TestStop_refusedWhileNeeded(t *testing.T) {
	f, s, noded, a := managed(t)
	s.job("stop")
	noded.Signal(syscall.SIGTERM)
	<-noded.Exited
	if !strings.Contains(s.calls(), "start --no-block "+unit+"\n") || !strings.Contains(noded.Log.String(), "stop refused") || !strings.Contains(noded.Log.String(), "a[") {
		t.Errorf("calls of systemctl:\n%s", s.calls())
	}

	noded = f.startUnit(s, "n1")
	a.End(syscall.SIGKILL)
	f.eventually("end of the program", func() bool { return strings.Contains(noded.Log.String(), "application has ended") })
	f.eventually("the daemon to forget the program", func() bool { // it logs the end first
		records, err := os.ReadDir(filepath.Join(f.runDir("n1"), programs.RecordDir))
		return err == nil && len(records) == 0
	})
	noded.Signal(syscall.SIGTERM)
	<-noded.Exited
	if !strings.Contains(noded.Log.String(), "node logged out") {
		t.Error("the node is not logged out")
	}
	f.noneFenced()
}

// TestStop_refusedWithoutServers: a daemon that has not reached a lock server yet is needed as well.
func TestStop_refusedWithoutServers(t *testing.T) {
	f, s, noded, _ := managed(t)
	f.Procs["lk1"].End(syscall.SIGKILL)
	noded.End(syscall.SIGKILL)
	noded = f.startNode("n1")
	f.eventually("the daemon to try to log in", func() bool { return strings.Contains(noded.Log.String(), "log in") })
	s.job("stop")
	noded.Signal(syscall.SIGTERM)
	<-noded.Exited
	if !strings.Contains(s.calls(), "start --no-block "+unit+"\n") {
		t.Errorf("calls of systemctl:\n%s", s.calls())
	}
}

// TestStop_shutdownWaitsForPrograms that have to release their locks, and asks them to stop.
func TestStop_shutdownWaitsForPrograms(t *testing.T) {
	f, s, noded, a := managed(t)
	job := f.run("n1", `trap 'echo asked' TERM; echo held; until read x; do :; done; echo cleaned`, "--lock", "cron")
	job.reads(t, "held")
	s.write("is-system-running", "stopping\n")
	s.job("stop")
	noded.Signal(syscall.SIGTERM)
	s.awaits("WATCHDOG_USEC=60000000") // a busy systemd answers late
	s.awaits("STATUS=still needed by a[")
	job.reads(t, "asked")
	if a.ends(t); fmt.Sprint(a.ProcessState) != "signal: terminated" {
		t.Errorf("the application ends with %v", a.ProcessState)
	}
	job.silent(t, 2*watchdogPeriod)
	job.say(t, "")
	job.reads(t, "cleaned")
	<-noded.Exited
	if !strings.Contains(noded.Log.String(), "node logged out") {
		t.Error("the node is not logged out")
	}
	f.noneFenced()
}

// TestStop_shutdownLeavesKeptLocks: a program that keeps its locks holds the shutdown up only while it runs.
func TestStop_shutdownLeavesKeptLocks(t *testing.T) {
	f, s, noded, a := managed(t, "keep")
	s.write("is-system-running", "stopping\n")
	noded.Signal(syscall.SIGTERM)
	s.awaits("STATUS=still needed by keeper[")
	a.End(syscall.SIGKILL)
	<-noded.Exited
	if !strings.Contains(noded.Log.String(), "node logged out") {
		t.Error("the node is not logged out")
	}
	f.noneFenced()
}

// TestWatchdog: systemd learns that the daemon works, and that it does not.
func TestWatchdog(t *testing.T) {
	f := newServers(t, 1, "n1")
	s := newSystemd(t)
	f.startUnit(s, "n1")
	s.awaits("WATCHDOG=1")
	s.awaits("WATCHDOG=1")
}

// ended is for programs without a session.
type ended struct{ programs.Servers }

func (ended) AskLogin(context.Context, *programs.Record, *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	return nil, gulmerr.ToStatus(gulmerr.ErrPermission)
}

// TestKillPrograms: a program that ignores a shutdown is killed.
func TestKillPrograms(t *testing.T) {
	p, err := programs.Open(t.TempDir(), ended{}, programsKernel{linux{}}, jobs.CgroupsOff, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	sleep := exec.Command("sleep", "1000")
	if err := sleep.Start(); err != nil {
		t.Fatal(err)
	}
	found, err := proc.Find(sleep.Process.Pid, os.Getuid())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Add(programs.Caller{Process: found}, &gulmv1.LoginRequest{LoginId: []byte{1}, Process: "sleep"}, programs.Request{}, programs.DaemonSession{}); err != nil {
		t.Fatal(err)
	}
	d := &nodeDaemon{programs: p, log: p.Log, stop: stopForShutdown}
	if err := d.killPrograms(); err != nil {
		t.Error(err)
	}
	if err := sleep.Wait(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Error(err)
	}
}

// TestStop_ExitWhileNeededIsNoLogout: the next process takes the program over.
func TestStop_ExitWhileNeededIsNoLogout(t *testing.T) {
	f, s, noded, a := managed(t, "keep") // for other programs the lock servers reject the logout
	exits := func(status int) {
		t.Helper()
		noded.Exits(status)
		if t.Failed() || strings.Contains(noded.Log.String(), "node logged out") {
			t.Fatal("the daemon has tried to log out")
		}
	}
	t.Log("a stop is refused")
	s.job("stop")
	noded.Signal(syscall.SIGTERM)
	exits(ExitOK)

	t.Log("the socket cannot be created")
	f.nodeEnv = nil
	obstacle := f.socketPath("n1") + newSuffix
	f.Must(os.MkdirAll(filepath.Join(obstacle, "entry"), 0o700))
	noded = f.startNode("n1")
	f.WaitLog(noded.Command, "socket cannot be created, will retry")
	f.Must(os.Rename(obstacle, obstacle+".gone")) // in one step, since the daemon replaces an empty directory

	t.Log("a second signal comes")
	f.awaitNode("n1")
	noded.Signal(syscall.SIGTERM)
	f.WaitLog(noded.Command, "still needed")
	noded.Signal(syscall.SIGTERM)
	exits(ExitOK)

	f.startNode("n1")
	f.awaitNode("n1")
	f.wantTaken(t, "n1")
	a.say(t, "logout")
	f.holder("b", "n1").reads(t, "held")
	f.noneFenced()
}
