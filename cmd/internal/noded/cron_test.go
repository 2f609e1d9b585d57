//go:build e2e

package noded

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
)

// TestRun_noServiceIsNotHeldByOthers: in each kind of outage run ends, and not as if another node did the job.
func TestRun_noServiceIsNotHeldByOthers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		servers int
		fail    func(*farm)
	}{
		"daemon killed":  {1, func(f *farm) { f.procs["n1"].End(syscall.SIGKILL) }},
		"daemon stopped": {1, func(f *farm) { f.procs["n1"].Signal(syscall.SIGSTOP) }},
		"server killed":  {1, func(f *farm) { f.Procs["lk1"].End(syscall.SIGKILL) }},
		"server stopped": {1, func(f *farm) { f.Procs["lk1"].Signal(syscall.SIGSTOP) }},
		"no quorum":      {3, func(f *farm) { f.Procs["lk1"].End(syscall.SIGKILL); f.Procs["lk2"].End(syscall.SIGKILL) }},
		"node not logged in": {1, func(f *farm) {
			f.procs["n1"].End(syscall.SIGTERM)
			f.Procs["lk1"].End(syscall.SIGKILL)
			f.startNode("n1")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "server killed" {
				proctest.Long(t)
			}
			f := newFarm(t, c.servers, "n1")
			c.fail(f)
			for _, p := range []*command{f.run("n1", "true", "--wait", "0"), f.run("n1", "true", "--wait", "1s")} {
				if status := p.ends(t); status != runcmd.ExitFailed || !strings.Contains(said(p), "systemctl status gulm_noded") {
					t.Errorf("%v: exit status %d, want %d:\n%s", p.Args, status, runcmd.ExitFailed, p.Log)
				}
			}
		})
	}
}

// TestRun_shortWait is no reason to miss a free lock, or to doubt the servers.
func TestRun_shortWait(t *testing.T) {
	f := newFarm(t, 1, "n1")
	f.run("n1", "echo held; read x", "--wait", "1ns").reads(t, "held")
	p := f.run("n1", "true", "--wait", "1ns")
	if status := p.ends(t); status != runcmd.ExitNotObtained || !strings.Contains(said(p), "not obtained within 1ns: held by node n1") {
		t.Errorf("exit status %d:\n%s", status, p.Log)
	}
}

// writeExecutable keeps parallel tests from forking meanwhile. Their child would have the file open for writing until its own exec,
// and executing the file would fail with ETXTBSY.
func writeExecutable(path, content string) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, []byte(content), 0o700)
}

func TestRun_edges(t *testing.T) {
	f := newServersWith(t, testbed.LongExpiry, 1, "n1").startNodes()
	script := filepath.Join(t.TempDir(), "script")
	f.Must(writeExecutable(script, `[ "$1" = "a b" ] && exit 7`))
	for _, c := range []struct {
		args   []string
		status int
		says   string
	}{
		{[]string{script, "a b"}, 7, ""},
		{[]string{"--lock", "", "true"}, runcmd.ExitFailed, "--lock is empty"},
		{[]string{"--min-hold", "-1s", "true"}, runcmd.ExitFailed, "is negative"},
		{[]string{"--timeout", "0", "true"}, runcmd.ExitFailed, "not positive"},
		{[]string{"--quiet", "/no/such/command"}, runcmd.ExitNotFound, "no such file"},
		{[]string{"--timeout", "1s", "true"}, 0, "--wait limits"},
		{[]string{"--lockspace", "leased", "--lease", "1s", "true"}, runcmd.ExitFailed, "the lease must be at least 1m0s"},
		{[]string{"--lockspace", "leased", "--lease", "1m", "true"}, 0, ""},
		{[]string{"--lock", "a", "gulm_tool", "run", "--lock", "b", "true"}, 0, ""},
		{[]string{"--lock", "c", "gulm_tool", "run", "--lock", "c", "true"}, runcmd.ExitFailed, "belongs to the job that holds it"},
		{[]string{"--lock", "d", "sh", "-c", "gulm_tool run --lock e gulm_tool run --lock d true; exit $?"}, runcmd.ExitFailed, "belongs to the job"},
		{[]string{"--lock", "f", "--command-only", "sh", "-c", "gulm_tool run --lock f --wait 0 true; exit $?"}, runcmd.ExitNotObtained, "held by"},
		{[]string{"--lock", "r", "--mode", "PR", "gulm_tool", "run", "--lock", "r", "--mode", "PR", "true"}, 0, ""},
	} {
		p := f.start("run", []string{f.socket("n1")}, "gulm_tool", append([]string{"run"}, c.args...)...)
		if status := p.ends(t); status != c.status || !strings.Contains(said(p), c.says) {
			t.Errorf("run %q: exit status %d, want %d and %q:\n%s", c.args, status, c.status, c.says, p.Log)
		}
	}
}

func TestRun_replacesTheToken(t *testing.T) {
	f := newFarm(t, 1, "n1")
	p := f.start("run", []string{f.socket("n1"), "GULM_TOKEN=outer"}, "gulm_tool", "run", "env")
	var tokens []string
	for line := range p.lines {
		if token, found := strings.CutPrefix(line, "GULM_TOKEN="); found {
			tokens = append(tokens, token)
		}
	}
	if len(tokens) != 1 || tokens[0] == "outer" {
		t.Errorf("tokens: %q", tokens)
	}
}
