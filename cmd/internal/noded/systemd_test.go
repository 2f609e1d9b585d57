//go:build e2e

package noded

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// realSystemd is a systemd in namespaces of its own, which runs the units of a folder.
type realSystemd struct {
	f   *farm
	dir string
	pid string // of its first process
	// daemonLog and jobLog are set by bootNode.
	daemonLog, jobLog string
}

// bootScript becomes the first process of the namespaces. $1 is the folder.
const bootScript = `set -e
mount --make-rprivate /
mount -t tmpfs tmpfs /run
umount -R /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
export container=test SYSTEMD_UNIT_PATH="$1/units"
exec /lib/systemd/systemd --system --unit=start.target --log-target=console --show-status=no`

// needSystemd ends a test that cannot boot a systemd of its own.
func needSystemd(t *testing.T) {
	t.Helper()
	for _, program := range []string{"/lib/systemd/systemd", "systemctl", "unshare", "nsenter", "kill"} {
		proctest.Need(t, program)
	}
	if os.Getuid() != 0 {
		proctest.Missing(t, "root, to run systemd")
	}
}

// bootSystemd starts systemd with these units. Call needSystemd first.
func (f *farm) bootSystemd(units map[string]string) *realSystemd {
	f.t.Helper()
	s := &realSystemd{f: f, dir: f.Dir}
	units["start.target"] = "[Unit]\nDefaultDependencies=no\n"
	for _, name := range []string{"sysinit", "basic", "network-online", "remote-fs-pre"} {
		units[name+".target"] = "[Unit]\nDefaultDependencies=no\n"
	}
	for _, name := range []string{"poweroff.target", "systemd-poweroff.service", "final.target", "umount.target", "shutdown.target"} {
		text, err := os.ReadFile("/lib/systemd/system/" + name)
		if err != nil {
			proctest.Missing(f.t, "the units of systemd: %v", err)
		}
		units[name] = string(text)
	}
	for name, text := range units {
		path := filepath.Join(s.dir, "units", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			f.t.Fatal(err)
		}
	}

	cgroup := makeCgroup(f.t)
	p := f.start("systemd", nil, "sh", "-c", `echo $$ > "$1/cgroup.procs"; exec unshare --pid --mount --uts --ipc --cgroup --fork --mount-proc --kill-child sh -c "$2" boot "$3"`,
		"sh", cgroup, bootScript, s.dir)
	f.eventually("systemd to answer", func() bool {
		select {
		case <-p.Exited:
			proctest.Missing(f.t, "namespaces in which systemd runs: %s", p.Log)
		default:
		}
		child, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", p.Process.Pid, p.Process.Pid))
		s.pid = strings.TrimSpace(string(child))
		_, err := s.ctl("list-units")
		return s.pid != "" && err == nil
	})
	return s
}

// makeCgroup makes a cgroup for systemd, which ends with the test.
func makeCgroup(t testing.TB) string {
	t.Helper()
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(mounts)) {
		if w := strings.Fields(line); len(w) > 2 && w[2] == "cgroup2" {
			dir, err := os.MkdirTemp(w[1], "gulm-test-")
			if err != nil {
				proctest.Missing(t, "a writable cgroup2: %v", err)
			}
			t.Cleanup(func() {
				for began := time.Now(); !removeCgroup(dir) && time.Since(began) < proctest.Deadline; {
					time.Sleep(10 * time.Millisecond) // its last processes are ending
				}
			})
			return dir
		}
	}
	proctest.Missing(t, "a mounted cgroup2")
	return ""
}

// removeCgroup removes a cgroup with those below it, unless processes are left.
func removeCgroup(dir string) bool {
	below, err := os.ReadDir(dir)
	for _, d := range below {
		if d.IsDir() && !removeCgroup(filepath.Join(dir, d.Name())) {
			return false
		}
	}
	return err == nil && syscall.Rmdir(dir) == nil
}

// ctl runs systemctl, and returns what it prints.
func (s *realSystemd) ctl(args ...string) (string, error) {
	cmd := exec.Command("nsenter", append([]string{"-t", s.pid, "-p", "-m", "-u", "-i", "-C", "systemctl"}, args...)...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	return strings.TrimSpace(out.String()), err
}

// does runs systemctl, which must succeed.
func (s *realSystemd) does(args ...string) string {
	s.f.t.Helper()
	out, err := s.ctl(args...)
	if err != nil {
		s.f.t.Fatalf("systemctl %v: %v: %s", args, err, out)
	}
	return out
}

// freeze stops a process without ending it.
func (s *realSystemd) freeze(pid string) {
	s.f.t.Helper()
	if out, err := exec.Command("nsenter", "-t", s.pid, "-p", "-m", "kill", "-STOP", pid).CombinedOutput(); err != nil {
		s.f.t.Fatalf("%v: %s", err, out)
	}
}

// logged returns whether a log has the text, as a function.
func (s *realSystemd) logged(file, text string) func() bool {
	return func() bool {
		log, _ := os.ReadFile(file)
		return strings.Contains(string(log), text)
	}
}

// bootNode starts systemd with the unit of the daemon for the node n1, and one of a program that takes the lock a. stopJob is what
// systemd runs before it ends the program.
func (f *farm) bootNode(stopJob string) *realSystemd {
	f.t.Helper()
	text, err := os.ReadFile("../../../deploy/package/systemd/" + unit)
	if err != nil {
		f.t.Fatal(err)
	}
	daemon, err := exec.LookPath("gulm_noded")
	if err != nil {
		f.t.Fatal(err)
	}
	job := filepath.Join(filepath.Dir(daemon), "program")
	daemonLog, jobLog := f.Path("noded.Log"), f.Path("job.log")
	command := daemon + " --development --config " + f.ConfigDir() + " --cluster farm --name n1 --group '' --servers " + f.Addresses()[0]
	s := f.bootSystemd(map[string]string{
		unit: strings.ReplaceAll(string(text), "/usr/sbin/gulm_noded", daemon),
		unit + ".d/test.conf": "[Service]\nExecStart=\nExecStart=" + command + "\nExecStopPost=\nExecStopPost=" + command +
			"\nStandardError=append:" + daemonLog + "\nWatchdogSec=1\n", // nodes of the test expire after 3 s
		"job.service": "[Unit]\nAfter=" + unit + "\n[Service]\nExecStart=" + job + " a\nStandardOutput=append:" + jobLog + "\nExecStop=" + stopJob + "\n",
	})
	s.daemonLog, s.jobLog = daemonLog, jobLog
	f.t.Cleanup(func() {
		if f.t.Failed() {
			log, _ := os.ReadFile(daemonLog)
			state, _ := s.ctl("status", "-n0", unit)
			f.t.Logf("%s\n%s", log, state)
		}
	})
	return s
}

// TestSystemd_hangsAtShutdown: systemd ends a daemon that hangs while the machine shuts down, and starts no unit again then. The node is
// logged out all the same.
func TestSystemd_hangsAtShutdown(t *testing.T) {
	proctest.Long(t)
	needSystemd(t)
	f := newServersWith(t, "heartbeat_rate = 1.0", 1, "n1")
	s := f.bootNode("/bin/sleep 5")
	s.does("start", unit, "job")
	f.eventually("the program to have the lock", s.logged(s.jobLog, "held"))
	s.freeze(s.does("show", "-P", "MainPID", unit))
	s.does("poweroff")
	<-f.procs["systemd"].Exited
	if !s.logged(s.daemonLog, "node logged out")() {
		t.Error("the node has not logged out")
	}
	f.noneFenced()
}

// TestSystemd: under a real systemd the unit survives a restart, a process that hangs and a stop while a
// program holds a lock, and a shutdown logs the node out.
func TestSystemd(t *testing.T) {
	proctest.Long(t)
	needSystemd(t)
	f := newServersWith(t, "heartbeat_rate = 1.0", 1, "n1", "n2")
	f.startNode("n2")
	f.awaitNode("n2")
	s := f.bootNode("")
	daemonLog, logged := s.daemonLog, s.logged
	pid := func() string { return s.does("show", "-P", "MainPID", unit) }

	s.does("start", unit, "job")
	f.eventually("the program to have the lock", logged(s.jobLog, "held"))
	b := f.holder("b", "n2")
	b.reads(t, "in")
	s.does("restart", unit)

	stopped := pid()
	s.freeze(stopped)
	active := func() bool { out, _ := s.ctl("is-active", unit); return out == "active" }
	f.eventually("another process of the daemon", func() bool { now := pid(); return now != stopped && now != "0" && active() })

	if out, err := s.ctl("stop", unit); err == nil || !strings.Contains(out, "canceled") || !logged(daemonLog, "stop refused")() {
		t.Errorf("stop of a daemon that is needed: %v: %s", err, out)
	}
	f.eventually("the daemon to go on", active)
	b.silent(t, 0)

	s.does("poweroff")
	b.reads(t, "held")
	<-f.procs["systemd"].Exited
	if !logged(daemonLog, "node logged out")() {
		t.Error("the node has not logged out")
	}
	f.noneFenced()
}
