//go:build e2e

package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence/agents"
	"lock_gulmd/proto/host"
)

// devHost is where a test runs gulm_tool dev. At the end of the test nothing may be left there.
type devHost struct {
	t *testing.T
	// tmp is TMPDIR, by which the processes are recognized; work is the working directory.
	tmp, work string
	env       []string
}

func newDevHost(t *testing.T, tmpName string) *devHost {
	t.Helper()
	proctest.SharePriority(t)
	t.Parallel()
	// On a disk that other tests keep busy, the status rightly warns of slow syncs.
	h := &devHost{t: t, tmp: filepath.Join(proctest.MemoryDir(t), tmpName), work: proctest.MemoryDir(t)}
	if err := os.Mkdir(h.tmp, 0o700); err != nil {
		t.Fatal(err)
	}
	h.env = []string{"PATH=/usr/bin:/bin", "TMPDIR=" + h.tmp, "COLUMNS=100000", onDevHost + "=1"}
	return h
}

// start starts gulm_tool dev in a session of its own.
func (h *devHost) start(args ...string) *proctest.Command {
	h.t.Helper()
	self, err := os.Executable()
	if err != nil {
		h.t.Fatal(err)
	}
	return proctest.Start(h.t, &exec.Cmd{
		Path: self, Args: append([]string{"gulm_tool", "dev"}, args...), Env: h.env, Dir: h.work, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	})
}

// run runs gulm_tool dev, checks its exit status and a part of its output, and returns all of that.
func (h *devHost) run(status int, want string, args ...string) string {
	h.t.Helper()
	p := h.start(args...)
	p.Exits(status)
	if !strings.Contains(p.Log.String(), want) {
		h.t.Errorf("%q: no %q in its output", args, want)
	}
	return p.Log.String()
}

func (h *devHost) awaitOutput(p *proctest.Command, want string) {
	h.t.Helper()
	proctest.Eventually(h.t, func() string {
		if strings.Contains(p.Log.String(), want) {
			return ""
		}
		return "no " + want
	})
}

// leftovers names the processes and temporary files that remain, "" if there are none.
func (h *devHost) leftovers() (left string) {
	dirs, _ := host.ListProcesses("/proc")
	for _, dir := range dirs {
		if env, _ := os.ReadFile(dir + "/environ"); strings.Contains(string(env), "TMPDIR="+h.tmp+"\x00") {
			args, _ := os.ReadFile(dir + "/cmdline")
			left += fmt.Sprintf("%q ", args)
		}
	}
	files, _ := os.ReadDir(h.tmp)
	for _, f := range files {
		left += f.Name() + " "
	}
	return left
}

func (h *devHost) expectClean() {
	h.t.Helper()
	if left := h.leftovers(); left != "" {
		h.t.Errorf("left behind: %s", left)
	}
}

// strays starts an orphan in another session with almost no environment, and a job.
const strays = `(env -i TMPDIR="$TMPDIR" setsid sleep 1000 >/dev/null 2>&1 &)
gulm_tool run --lock held -- sh -c 'touch held; exec sleep 1000' &
until [ -e held ]; do sleep 0.05; done; rm held
`

func TestDev_ExitStatus(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status int
		want   string
		args   []string
	}{
		"own":            {7, "", []string{"--", "sh", "-c", strays + "exit 7"}},
		"signal":         {128 + 10, "", []string{"sh", "-c", "kill -USR1 $$"}},
		"not found":      {127, "no-such-command", []string{"--", "no-such-command"}},
		"not executable": {126, "permission denied", []string{"--", "/etc/passwd"}},
		"two servers":    {125, "want 1, 3, 4 or 5", []string{"--servers", "2", "--", "true"}},
		"no nodes":       {125, "--nodes", []string{"--nodes", "0", "--", "true"}},
		"many nodes":     {125, "want 1 to 32", []string{"--nodes", "33", "--", "true"}},
		"empty dir":      {125, "--dir", []string{"--dir", "", "--", "true"}},
		"global flag":    {125, "--config", []string{"--config", "/etc/gulm", "--", "true"}},
		"no command":     {125, "missing command", []string{"--"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDevHost(t, "tmp")
			h.run(c.status, c.want, c.args...)
			h.expectClean()
		})
	}
}

func TestDev_IgnoresItsSurroundings(t *testing.T) {
	h := newDevHost(t, strings.Repeat("long", 40)+` "a:b`)
	h.env = append(h.env, "GULM_CONFIG=/missing", "GULM_SOCKET=/missing", "GULM_TLS_CERT=/missing", "GULM_LOG_STORE=missing",
		"GULM_SESSIONS_PER_USER=0", "GULM_TOKEN=99", "SERVICE_RESULT=success")
	h.run(0, "All is well", "--servers", "3", "--nodes", "2", "--", "sh", "-ec", `
test -z "$GULM_TOKEN$GULM_LOG_STORE"
case $(gulm_tool run -- cat /proc/self/cgroup) in "$(cat /proc/self/cgroup)"*) ;; *) exit 1 ;; esac # a job stays within the caller's cgroup
gulm_tool fence rehearse
gulm_tool status --check`)
	h.expectClean()
}

func TestDev_Signals(t *testing.T) {
	t.Parallel()
	const lateCtrlC = "Ctrl-C that gulm_tool notices late"
	const counts = `n=0; trap 'n=$((n+1))' INT TERM; echo waiting; while [ $n = 0 ]; do sleep 0.05 || :; done; sleep 1 || sleep 1; exit $((40+n))`
	for name, c := range map[string]struct {
		signal syscall.Signal
		group  bool
		status int
	}{
		"Ctrl-C":        {syscall.SIGINT, true, 41},
		lateCtrlC:       {syscall.SIGINT, true, 41},
		"SIGINT":        {syscall.SIGINT, false, 41},
		"SIGTERM":       {syscall.SIGTERM, false, 41},
		"SIGKILL":       {syscall.SIGKILL, false, -1},
		"SIGKILL group": {syscall.SIGKILL, true, -1},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDevHost(t, "tmp")
			script := strays + counts
			if c.group && c.signal == syscall.SIGKILL { // the guard dies too, so only the environment identifies an orphan
				script = strings.Replace(script, "env -i", "env", 1)
			}
			p := h.start("--", "sh", "-c", script)
			h.awaitOutput(p, "waiting")
			pid := p.Process.Pid
			if c.group {
				pid = -pid
			}
			if name == lateCtrlC {
				p.Signal(syscall.SIGSTOP)
				proctest.Eventually(t, func() string { // a pending SIGINT would be delivered first
					if stat, err := host.Process(p.Process.Pid); err != nil || stat.State != 'T' {
						return "gulm_tool is not stopped"
					}
					return ""
				})
				time.AfterFunc(400*time.Millisecond, func() { _ = p.Process.Signal(syscall.SIGCONT) })
			}
			if err := syscall.Kill(pid, c.signal); err != nil {
				t.Fatal(err)
			}
			p.Exits(c.status)
			if c.signal == syscall.SIGKILL {
				proctest.Eventually(t, h.leftovers)
			}
			h.expectClean()
		})
	}
}

func TestDev_WithoutCommand(t *testing.T) {
	h := newDevHost(t, "it's")
	p := h.start()
	h.awaitOutput(p, "# Ready")
	printed := p.Log.String()
	shell := exec.Command("sh", "-ec", printed+"gulm_tool status --check; exec gulm_tool run -- sh -c 'echo locked; exec sleep 1000'")
	shell.Env = h.env
	job := proctest.Start(t, shell)
	h.awaitOutput(job, "\nlocked\n")

	reply, err := new(http.Client{Transport: &http.Transport{}}).Get(regexp.MustCompile(`http://\S+`).FindString(printed))
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	if page, _ := io.ReadAll(reply.Body); reply.StatusCode != http.StatusOK || !strings.Contains(string(page), "<html") {
		t.Errorf("the console answers %s: %.200s", reply.Status, page)
	}

	p.Signal(syscall.SIGINT)
	p.Exits(0)
	job.Exits(-1)
	h.expectClean()
}

func TestDev_FenceKillsJobsAndNodeBoots(t *testing.T) {
	h := newDevHost(t, "tmp")
	// The daemon is stopped, so that only the fence can kill its job.
	h.run(0, "The cluster works, but jobs were interrupted", "--nodes", "2", "--", "sh", "-ec", `
GULM_SOCKET=$GULM_SOCKET_N2 gulm_tool run --lock a -- sh -c 'echo $$ >job; exec sleep 1000' &
until [ -s job ]; do sleep 0.05; done
kill -STOP "$(cat "${GULM_SOCKET_N2%/*}/pid")"
gulm_tool expire n2 --yes --reason test
gulm_tool run --lock a -- sh -c '! grep -qs sleep /proc/$(cat job)/cmdline'
until GULM_SOCKET=$GULM_SOCKET_N2 gulm_tool run --wait 0 --lock a -- true; do sleep 0.2; done
until gulm_tool status --check; do sleep 0.2; done`)
	h.expectClean()
}

func TestDev_PersistentDirectory(t *testing.T) {
	h := newDevHost(t, "tmp")
	last, verdict := 0, "All is well"
	expectNextToken := func(args ...string) {
		t.Helper()
		out := h.run(0, verdict, append(args, "--", "sh", "-ec", "gulm_tool run -- printenv GULM_TOKEN; gulm_tool fence rehearse; gulm_tool status --check")...)
		first, _, _ := strings.Cut(out, "\n")
		token, _ := strconv.Atoi(first)
		if token <= last || token > last+10 { // a recovery from log loss would skip many
			t.Errorf("token %q after %d", first, last)
		}
		last = token
	}
	expectNextToken("--dir", "state", "--nodes", "2")
	h.run(125, "--nodes 2, not --servers 3", "--dir", "state", "--servers", "3", "--", "true")
	h.run(125, "is not empty", "--dir", ".", "--", "true")

	p := h.start("--dir", "state", "--", "gulm_tool", "run", "--lock", "printenv", "--", "sh", "-c", "echo locked; exec sleep 1000")
	h.awaitOutput(p, "locked")
	h.run(125, "is in use", "--dir", "state", "--", "true")
	p.End(proctest.Size(syscall.SIGTERM, syscall.SIGKILL)) // after a kill the next start waits for the old sessions to expire
	if proctest.Full() {
		verdict = "The cluster works, but jobs were interrupted"
	}
	proctest.Eventually(t, h.leftovers)
	expectNextToken("--dir", "state")

	if err := os.Rename(filepath.Join(h.work, "state"), filepath.Join(h.work, "moved")); err != nil {
		t.Fatal(err)
	}
	expectNextToken("--dir", "moved")
	h.expectClean()
}

// TestDev_AgentAlsoServesTheDemo: the demo's machines have no run directory.
func TestDev_AgentAlsoServesTheDemo(t *testing.T) {
	h := newDevHost(t, "tmp")
	sleep := exec.Command("sleep", "1000")
	sleep.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	machine := proctest.Start(t, sleep)
	self, err := os.Executable()
	if err := errors.Join(err, agents.WritePidfile(h.work, "n1", machine.Process.Pid)); err != nil {
		t.Fatal(err)
	}
	call := func(action string, status int) {
		t.Helper()
		input := strings.NewReader("action=" + action + "\nnodename=n1\npidfile_dir=" + h.work + "\n")
		proctest.Start(t, &exec.Cmd{Path: self, Args: []string{filepath.Join(h.work, "bin", localcluster.AgentBinary)}, Stdin: input}).Exits(status)
	}
	call("status", agents.ExitOK)
	call("off", agents.ExitOK)
	machine.Exits(-1)
	call("status", agents.ExitOff)
}
