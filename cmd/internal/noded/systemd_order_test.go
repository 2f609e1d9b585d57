//go:build e2e

package noded

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// install adds a unit. Our binaries are those of the test.
func (s *realSystemd) install(name, text string) {
	s.f.t.Helper()
	daemon, err := exec.LookPath("gulm_noded")
	s.f.Must(err)
	s.f.Must(os.WriteFile(filepath.Join(s.dir, "units", name), []byte(strings.ReplaceAll(text, "/usr/sbin/gulm_noded", daemon)), 0o600))
	s.does("daemon-reload")
}

func (s *realSystemd) stateOf(name string) string { return s.does("show", "-P", "ActiveState", name) }

// replaces sends the daemon a signal, and waits until the next process has logged in.
func (s *realSystemd) replaces(signal string) {
	s.f.t.Helper()
	socket := "/proc/" + s.pid + "/root/run/gulm/" + nodeSocket
	before, err := os.Stat(socket)
	s.f.Must(err)
	s.f.Must(exec.Command("nsenter", "-t", s.pid, "-p", "-m", "sh", "-c", "kill -"+signal+" $(cat /run/gulm/pid)").Run())
	s.f.eventually("another daemon after SIG"+signal, func() bool {
		now, err := os.Stat(socket)
		return err == nil && !os.SameFile(before, now)
	})
}

// bootSlowJob runs a daemon and a program whose unit, once it is to stop, does so only after finish.
func bootSlowJob(t *testing.T) (s *realSystemd, finish func()) {
	t.Helper()
	proctest.Long(t)
	needSystemd(t)
	f := newServers(t, 1, "n1")
	s = f.bootNode("/bin/sh -c 'until test -e " + f.Path("finish") + "; do sleep 0.2; done'\nTimeoutStopSec=infinity")
	s.does("start", unit, "job")
	f.eventually("the program to have the lock", s.logged(s.jobLog, "held"))
	return s, func() { f.Must(os.WriteFile(f.Path("finish"), nil, 0o600)) }
}

func TestSystemd_RestartWaitsForNoStoppingService(t *testing.T) {
	s, _ := bootSlowJob(t)
	s.does("stop", "--no-block", "job")
	for _, signal := range []string{"KILL", "KILL", "STOP", "TERM"} {
		s.replaces(signal)
		s.f.eventually("the daemon to be ready", func() bool { return s.stateOf(unit) == "active" })
	}
	for _, verb := range []string{"restart", "stop"} {
		s.does(verb, "--no-block", unit) // it waits for the program's unit
		s.replaces("KILL")
		s.f.eventually("the daemon to be ready", func() bool { return s.stateOf(unit) == "active" })
	}
	s.f.noneFenced()
}

func TestSystemd_FailsRepeatedlyAtShutdown(t *testing.T) {
	s, finish := bootSlowJob(t)
	s.does("poweroff")
	for _, signal := range []string{"KILL", "KILL", "STOP"} {
		s.replaces(signal)
	}
	if s.logged(s.daemonLog, "still needed")() {
		t.Error("the daemon was told to stop before the program's unit")
	}
	finish()
	<-s.f.procs["systemd"].Exited
	if !s.logged(s.daemonLog, "node logged out")() {
		t.Error("the node has not logged out")
	}
	s.f.noneFenced()
}

func TestSystemd_LoginsWithoutQuorum(t *testing.T) {
	proctest.Long(t)
	needSystemd(t)
	f := newServers(t, 1, "n1")
	f.Procs["lk1"].Signal(syscall.SIGSTOP)
	s := f.bootNode("")
	logins, err := os.ReadFile("../../../deploy/package/systemd/gulm-logins.service")
	f.Must(err)
	const once = "\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
	s.install("gulm-logins.service", string(logins))
	s.install("data.service", "[Unit]\nAfter=remote-fs-pre.target\nBefore=remote-fs.target"+once) // ordered as a mount with _netdev
	s.install("remote-fs.target", "[Unit]\nWants=data.service\n")
	s.install("systemd-user-sessions.service", "[Unit]\nAfter=remote-fs.target"+once)
	s.install("boot.target", "[Unit]\nWants="+unit+" job.service remote-fs.target systemd-user-sessions.service\n")

	s.does("start", "--no-block", "boot.target")
	f.eventually("logins", func() bool { return s.stateOf("systemd-user-sessions") == "active" })
	first := s.does("show", "-P", "InvocationID", unit)
	s.does("restart", "--no-block", unit)
	f.eventually("the restart", func() bool { return s.does("show", "-P", "InvocationID", unit) != first })
	for _, name := range []string{"job", "data"} {
		if state := s.stateOf(name); state != "inactive" {
			t.Errorf("%s is %s without quorum", name, state)
		}
	}
	f.Procs["lk1"].Signal(syscall.SIGCONT)
	f.eventually("the program to have the lock", s.logged(s.jobLog, "held"))
	f.eventually("the mount", func() bool { return s.stateOf("data") == "active" })
}
