//go:build e2e

package e2e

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

// joinedCluster is a cluster that init and join set up. Each machine is a root directory with the units of the packages.
type joinedCluster struct {
	t       *testing.T
	dir     string
	daemons map[string]*proctest.Command
}

func (c *joinedCluster) path(parts ...string) string {
	return filepath.Join(c.dir, filepath.Join(parts...))
}

func (c *joinedCluster) read(path string) []byte {
	c.t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		c.t.Fatal(err)
	}
	return data
}

func (c *joinedCluster) write(path, text string) {
	c.t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		c.t.Fatal(err)
	}
}

// command returns gulm_tool in the operator's directory.
func (c *joinedCluster) command(line string) *exec.Cmd {
	cmd := exec.Command(binary(c.t, "gulm_tool"), strings.Fields(line)...)
	cmd.Dir = c.path("farm")
	cmd.Env = []string{"PATH=" + binDir + ":" + os.Getenv("PATH"), "COLUMNS=1000"}
	return cmd
}

func (c *joinedCluster) tool(stdin []byte, line, want string) string {
	c.t.Helper()
	cmd := c.command(line)
	cmd.Stdin = bytes.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		c.t.Fatalf("gulm_tool %s: %v, want %q:\n%s", line, err, want, out)
	}
	return string(out)
}

func (c *joinedCluster) eventually(line, want string, count int) {
	c.t.Helper()
	proctest.Eventually(c.t, func() string {
		if out, err := c.command(line).CombinedOutput(); err != nil || strings.Count(string(out), want) != count {
			return fmt.Sprintf("gulm_tool %s: %v, want %d times %q:\n%s", line, err, count, want, out)
		}
		return ""
	})
}

// install makes a machine as the packages leave it, with settings that keep its daemons inside its directory.
func (c *joinedCluster) install(name string) {
	c.write(c.path(name, "etc/hostname"), name+"\n")
	c.write(c.path(name, "etc/passwd"), fmt.Sprintf("gulm:x:%d:%d:::\n", os.Getuid(), os.Getgid()))
	c.write(c.path(name, "etc/gulm/gulm_noded.toml"), fmt.Sprintf("kernel_dlm = false\nrun_dir = %q\n", c.path(name, "run")))
	c.write(c.path(name, "etc/gulm/lock_gulmd.toml"), fmt.Sprintf("http_listen = \"off\"\ndata_dir = %q\nrun_dir = %q\nmembership_dir = %q\n",
		c.path(name, "data"), c.path(name, "server"), c.path(name, "member")))
	for _, unit := range []string{"lock_gulmd.service", "gulm_noded.service"} {
		c.write(c.path(name, "etc/systemd/system", unit), string(c.read(filepath.Join(root, "deploy/package/systemd", unit))))
	}
}

// join installs a machine's bundle, and starts the daemons that systemctl has enabled since.
func (c *joinedCluster) join(name, want string) {
	c.t.Helper()
	c.tool(c.read(c.path("farm", name+".bundle")), "join - --root "+c.path(name), want)
	for unit, args := range map[string][]string{"lock_gulmd": {"--name", name}, "gulm_noded": nil} {
		if _, err := os.Lstat(c.path(name, "etc/systemd/system/multi-user.target.wants", unit+".service")); err == nil && c.daemons[name+unit] == nil {
			c.daemons[name+unit] = proctest.Start(c.t, exec.Command(binary(c.t, unit), append(args, "--config", c.path(name, "etc/gulm"))...))
		}
	}
}

func (c *joinedCluster) job(machine, args string) *exec.Cmd {
	cmd := c.command("run " + args)
	cmd.Env = append(cmd.Env, "GULM_SOCKET="+c.path(machine, "run/node.sock"))
	return cmd
}

// TestSetup creates, grows and renews a cluster with init and join, while a job holds a lock.
func TestSetup(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	proctest.Need(t, "systemctl")
	c := &joinedCluster{t, t.TempDir(), map[string]*proctest.Command{}}
	c.write(c.path("farm/notes"), "")
	network := fmt.Sprintf("127.32.%d.", os.Getpid()%256)
	ports := proctest.FreePorts(t, network+"1", 2)
	c.tool([]byte("it's \"geheim\"\n"), fmt.Sprintf(`init farm --dir . --set core_port=%d --set raft_port=%d --set allowed_misses=29 --device me agent=fence_manual passwd=-
		lk1 %[3]s1 --fence me lk2 %[3]s2 --fence me lk3 %[3]s3 --fence me`, ports[0], ports[1], network), "gulm_tool join - <lk3.bundle")
	for _, name := range []string{"lk1", "lk2", "lk3"} {
		c.install(name)
		c.join(name, "enabled lock_gulmd and gulm_noded")
	}
	c.eventually("status --check", "All is well", 1)
	c.eventually("nodelist", "logged in", 3)
	proctest.Eventually(t, func() string {
		if out, err := c.job("lk1", "--lock held -- true").CombinedOutput(); err != nil {
			return string(out)
		}
		return ""
	})
	holder := proctest.Start(t, c.job("lk1", "--lock held -- sleep 3600"))
	c.eventually("locks", `"held"`, 1)

	// A fault in what the operator sends is not blamed on a directory of the master.
	if out, err := c.command("node add fs4 " + network + "4 --yes").CombinedOutput(); err == nil || !bytes.Contains(out, []byte("has 1 fault\n")) {
		t.Errorf("a node without a fence method: %v:\n%s", err, out)
	}

	// A fourth node; it becomes a lock server, too. Edits that were never applied survive.
	if out := c.tool(nil, "node add fs4 "+network+"4 --fence me --yes", "gulm_tool join - <fs4.bundle"); strings.Contains(out, "kept as") {
		t.Errorf("the files of init count as edited:\n%s", out)
	}
	c.install("fs4")
	c.join("fs4", "enabled gulm_noded")
	c.eventually("nodelist", "logged in", 4)
	c.tool(nil, "config diff .", "nothing differs from version 2")
	c.write(c.path("farm/nodes.ccs"), "# my note\n"+string(c.read(c.path("farm/nodes.ccs"))))
	c.tool(nil, "server add fs4 --yes", "kept as")
	if !bytes.HasPrefix(c.read(c.path("farm/nodes.ccs.before-3")), []byte("# my note")) {
		t.Error("the edit is lost")
	}
	c.tool(nil, "config diff .", "nothing differs from version 3")
	c.join("fs4", "enabled lock_gulmd")
	c.eventually("status --check", "standby", 3)

	// The directory of another cluster with the same name stays as it is.
	c.tool(nil, "init farm --dir ../other --device me agent=fence_manual x 192.0.2.1 --fence me", "")
	elsewhere := c.command(fmt.Sprintf("node add fs5 %s5 --fence me --yes --server %[1]s1:%d --tls-cert ../farm/admin-admin.pem --tls-key ../farm/admin-admin.key --tls-ca ../farm/ca.pem", network, ports[0]))
	elsewhere.Dir = c.path("other")
	if out, err := elsewhere.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("no bundle was written")) || bytes.Contains(c.read(c.path("other/nodes.ccs")), []byte("fs5")) {
		t.Errorf("%v:\n%s", err, out)
	}
	c.tool(nil, "config pull . --yes", "version 4")
	c.tool(nil, "cert bundle fs5", "<fs5.bundle")
	c.install("fs5")
	c.join("fs5", "enabled gulm_noded")
	c.eventually("nodelist", "logged in", 5)

	// New certificates, and new keys.
	machines := []string{"lk1", "lk2", "lk3", "fs4"}
	for days, line := range map[int]string{400: "cert renew --all", 500: "cert issue --replace server/lk1 server/lk2 server/lk3 server/fs4 node/lk1 node/lk2 node/lk3 node/fs4"} {
		before := time.Now().AddDate(0, 0, days).Format(time.DateOnly)
		if out := c.tool(nil, fmt.Sprint(line, " --days ", days), "<fs4.bundle"); !strings.Contains(out, before) {
			before = time.Now().AddDate(0, 0, days).Format(time.DateOnly) // midnight has passed
		}
		for _, name := range machines {
			c.join(name, "has new credentials")
		}
		proctest.Eventually(t, func() string {
			if out, _ := c.command("status").CombinedOutput(); strings.Count(string(out), before) < len(machines) {
				return fmt.Sprintf("the lock servers do not show %s:\n%s", before, out)
			}
			return ""
		})
	}
	rival := proctest.Start(t, c.job("fs4", "--lock held --wait 0 -- true"))
	rival.Exits(124)
	if !holder.Running() {
		t.Fatal("the job has lost its lock")
	}
	holder.End(syscall.SIGTERM)
	proctest.Start(t, c.job("fs4", "--lock held -- true")).Exits(0)
}

// TestSetup_OperatorsDirectory: its files record their version, and a change succeeds even if it cannot be updated.
func TestSetup_OperatorsDirectory(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	proctest.Need(t, "systemctl")
	c := &joinedCluster{t, t.TempDir(), map[string]*proctest.Command{}}
	c.write(c.path("farm/notes"), "")
	network := fmt.Sprintf("127.33.%d.", os.Getpid()%256)
	ports := proctest.FreePorts(t, network+"1", 2)
	c.tool(nil, fmt.Sprintf("init farm --dir . --set core_port=%d --set raft_port=%d --set allowed_misses=29 --device me agent=fence_manual lk1 %s1 --fence me --server-only lk1",
		ports[0], ports[1], network), "")
	c.install("lk1")
	c.join("lk1", "enabled lock_gulmd")
	c.eventually("config diff .", "nothing differs", 1)
	first := map[string]string{}
	for _, name := range []string{"cluster.ccs", "nodes.ccs", "fence.ccs"} {
		first[name] = string(c.read(c.path("farm", name)))
	}
	edit := func(dir, misses string) {
		for name, text := range first {
			c.write(c.path(dir, name), strings.Replace(text, "allowed_misses = 29", "allowed_misses = "+misses, 1))
		}
	}
	stamped := func(dir string) bool { return bytes.Contains(c.read(c.path(dir, "nodes.ccs")), []byte("# version ")) }

	edit("farm", "30")
	if out := c.tool(nil, "config apply ./ --yes", "version 2 is active"); strings.Contains(out, "warning") || !stamped("farm") {
		t.Errorf("want a version line and no warning:\n%s", out)
	}
	edit("other", "31")
	if out := c.tool(nil, "config apply ../other --yes", "version 3 is active"); strings.Contains(out, "warning") || stamped("other") {
		t.Errorf("want neither a version line nor a warning:\n%s", out)
	}
	edit("farm", "32")
	c.tool(nil, "config diff ./", "may undo changes")
	c.tool(nil, "config apply ./ --yes", "may undo changes")

	// Permissions would not stop root.
	c.write(c.path("farm/fs2.bundle/obstacle"), "")
	for _, step := range [][2]string{{"node add fs2 " + network + "2 --fence me --yes", "is active"}, {"server move lk1 " + network + "9 --yes", "at its new address"}} {
		line, want := step[0], step[1]
		cmd := c.command(line)
		out, _ := cmd.CombinedOutput()
		if said := string(out); cmd.ProcessState.ExitCode() != 1 || !strings.Contains(said, want) || !strings.Contains(said, "error: the change is applied, but") {
			t.Errorf("%s: %v:\n%s", line, cmd.ProcessState, out)
		}
	}
}
