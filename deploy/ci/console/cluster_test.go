//go:build e2e

package console

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// binDir has gulm_tool once a test has needed it.
var binDir string

func TestMain(m *testing.M) {
	code := m.Run()
	_ = os.RemoveAll(binDir) // it is temporary
	os.Exit(code)
}

var buildTool = sync.OnceValue(func() (err error) {
	if binDir, err = os.MkdirTemp("", "console-"); err != nil {
		return err
	}
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", binDir, "lock_gulmd/cmd/gulm_tool").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
})

var lockServers = []string{"lk1", "lk2", "lk3"}

// cluster is "gulm_tool dev" with three lock servers and three nodes, all real processes.
type cluster struct {
	t   *testing.T
	dir string
	// exports is the shell script that dev has printed.
	exports string
	// arguments are those with which each lock server was started.
	arguments map[string][]string
}

// patient are settings with which no stall of this machine expires a node.
const patient = "heartbeat_rate = 2.0 allowed_misses = 59"

// startCluster starts a cluster, and gives it these settings in place of dev's heartbeat_rate.
func startCluster(t *testing.T, settings string) *cluster {
	t.Helper()
	proctest.Long(t)
	if err := buildTool(); err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, dir: filepath.Join(t.TempDir(), "c"), arguments: map[string][]string{}}
	dev := proctest.Start(t, exec.Command(filepath.Join(binDir, "gulm_tool"), "dev", "--servers", "3", "--nodes", "3", "--dir", c.dir))
	t.Cleanup(func() { dev.End(syscall.SIGTERM) })
	proctest.Eventually(t, func() string {
		if c.exports = dev.Log.String(); !strings.Contains(c.exports, "# Ready.") {
			return c.exports + " is not all"
		}
		return ""
	})
	for _, name := range lockServers {
		line := c.read(fmt.Sprintf("/proc/%d/cmdline", c.pid(name)))
		c.arguments[name] = strings.Split(strings.TrimSuffix(line, "\x00"), "\x00")
	}
	c.configure("heartbeat_rate = 2.0", settings)
	return c
}

func (c *cluster) read(path string) string {
	c.t.Helper()
	content, err := os.ReadFile(path)
	c.must(err)
	return string(content)
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// command returns a shell command that runs on a node.
func (c *cluster) command(node, line string) *exec.Cmd {
	return exec.Command("sh", "-c", fmt.Sprintf("%s\nGULM_SOCKET=$GULM_SOCKET_%s\n%s", c.exports, strings.ToUpper(node), line))
}

// run runs a shell command, which must succeed.
func (c *cluster) run(line string) {
	c.t.Helper()
	if out, err := c.command("n1", line).CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v: %s", line, err, out)
	}
}

// job starts "gulm_tool run" on a node, with a command that does not end.
func (c *cluster) job(node, flags string) *proctest.Command {
	c.t.Helper()
	return proctest.Start(c.t, c.command(node, "exec gulm_tool run "+flags+" -- sleep 1000"))
}

// configure replaces a text of cluster.ccs.
func (c *cluster) configure(old, replacement string) {
	c.t.Helper()
	if old != replacement {
		c.run(fmt.Sprintf(`cd %s && gulm_tool config pull . && sed -i 's/%s/%s/' cluster.ccs && gulm_tool config apply . --yes -m test`, c.t.TempDir(), old, replacement))
	}
}

// console returns the address of a lock server's console.
func (c *cluster) console(server string) string {
	return regexp.MustCompile("Console of " + server + ": (.*)").FindStringSubmatch(c.exports)[1]
}

// pid returns the process of a machine's daemon, as the fence agent knows it.
func (c *cluster) pid(machine string) int {
	c.t.Helper()
	pid, err := strconv.Atoi(strings.Fields(c.read(filepath.Join(c.dir, "pid", machine+".pid")))[0])
	c.must(err)
	return pid
}

// hang stops the daemons of some machines until the returned function is called, or the test ends.
func (c *cluster) hang(machines ...string) (resume func()) {
	c.t.Helper()
	var stopped []*os.Process
	for _, name := range machines {
		p, err := os.FindProcess(c.pid(name))
		c.must(err)
		c.must(p.Signal(syscall.SIGSTOP))
		stopped = append(stopped, p)
	}
	resume = func() {
		for _, p := range stopped {
			_ = p.Signal(syscall.SIGCONT) // it may have been fenced
		}
	}
	c.t.Cleanup(resume)
	return resume
}

// kill kills the daemon of a machine that dev has started, and waits until it is gone.
func (c *cluster) kill(machine string) {
	c.t.Helper()
	pid := c.pid(machine)
	c.must(syscall.Kill(pid, syscall.SIGKILL))
	proctest.Eventually(c.t, func() string {
		if syscall.Kill(pid, 0) == nil {
			return machine + " still runs"
		}
		return ""
	})
}

// restart starts a killed lock server again. Further arguments override those of dev.
func (c *cluster) restart(server string, further ...string) *proctest.Command {
	c.t.Helper()
	args := c.arguments[server]
	cmd := exec.Command(args[0], slices.Concat(args[1:], further)...)
	dir, err := os.Open(c.dir) // the path of its data leads through this descriptor
	c.must(err)
	defer dir.Close()
	cmd.ExtraFiles = []*os.File{dir}
	return proctest.Start(c.t, cmd)
}

// roles returns the master and the standbys, as a console shows them once all is well.
func (c *cluster) roles(b *browser) (master string, standbys []string) {
	c.t.Helper()
	b.visit(c.console("lk1"))
	b.says("#situation", "3 of 3 available")
	master = b.text(".facts dd")
	return master, slices.DeleteFunc(slices.Clone(lockServers), func(name string) bool { return name == master })
}
