package localcluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/noded"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
	"lock_gulmd/fence/agents"
	"lock_gulmd/proto/host"
)

func TestMain(m *testing.M) {
	fence.Supervise()
	switch filepath.Base(os.Args[0]) {
	case ServerBinary:
		os.Exit(lockserver.Main(os.Args[1:], os.Stdout, os.Stderr))
	case NodeBinary:
		os.Exit(noded.Main(os.Args[1:], os.Stdout, os.Stderr))
	case AgentBinary:
		os.Exit(agents.Process(os.Stdin, os.Stdout, os.Stderr, os.Args[1:]))
	case "parent":
		fmt.Println(runParent(os.Args[1]))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// runParent starts a child in a cluster, prints its pid, and waits for it.
func runParent(dir string) error {
	c, err := New(Config{Dir: dir})
	if err != nil {
		return err
	}
	p, err := c.Start("child", exec.Command("sleep", "600"))
	if err != nil {
		return err
	}
	fmt.Println(p.Pid())
	return p.Wait(context.Background())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newCluster(t *testing.T, cfg Config) *Cluster {
	t.Helper()
	proctest.SharePriority(t)
	cfg.Dir, cfg.Self = t.TempDir(), []string{ServerBinary, NodeBinary, AgentBinary, "parent"}
	c, err := New(cfg)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

func lockOnce(t *testing.T, cfg client.Config) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	node, err := client.Dial(ctx, cfg)
	must(t, err)
	space, err := node.Join(ctx, "test", client.JoinOptions{})
	must(t, err)
	_, err = space.Lock(ctx, "a", client.EX)
	must(t, errors.Join(err, node.Logout(ctx)))
}

// Both clusters run at once, with the same names.
func TestCluster_SurvivesPowerCutOfMaster(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("tls=", secure), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, Config{Nodes: Names("n", 2), TLS: secure, Settings: `fence_servers = "no" allowed_misses = 29`})
			must(t, c.StartServers())
			must(t, c.WaitReady(t.Context()))
			_, err := c.Machine("n1").StartNode()
			must(t, errors.Join(err, c.Machine("n1").WaitNode(t.Context())))

			name, err := c.Master(t.Context())
			must(t, err)
			master := c.Machine(name)
			must(t, master.PowerCut())
			if _, err := os.Stat(master.RunDir); master.Server().Running() || err == nil || c.Ready(t.Context()) == nil {
				t.Fatalf("after the power cut: running %v, run directory %v, or still ready", master.Server().Running(), err)
			}
			lockOnce(t, client.Config{Socket: c.Machine("n1").Socket()})
			lockOnce(t, c.Machine("n2").ClientConfig())

			_, err = master.StartServer()
			must(t, errors.Join(err, c.WaitReady(t.Context())))
			must(t, master.Server().Stop(t.Context()))
		})
	}
}

func TestWait_ErrorHasLastReason(t *testing.T) {
	c := newCluster(t, Config{})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := c.WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "status of lk2") {
		t.Errorf("without servers: %v", err)
	}
}

func TestClose_KillsProcessesAndRejectsNewOnes(t *testing.T) {
	c := newCluster(t, Config{})
	p, err := c.Start("sleep", exec.Command("sleep", "600"))
	must(t, err)
	c.Close()
	if _, err := c.Start("sleep", exec.Command("sleep", "600")); p.Running() || err == nil {
		t.Errorf("after Close: running %v, another start: %v", p.Running(), err)
	}
}

func TestStart_ChildDiesWithParent(t *testing.T) {
	c := newCluster(t, Config{})
	cmd := exec.Command(c.Binary("parent"), t.TempDir())
	out, err := cmd.StdoutPipe()
	must(t, err)
	parent, err := c.Start("parent", cmd)
	must(t, err)
	var pid int
	_, err = fmt.Fscan(bufio.NewReader(out), &pid)
	if err != nil || !host.IsRunning(pid) {
		t.Fatalf("child %d does not run: %v", pid, err)
	}
	parent.Kill()
	proctest.Eventually(t, func() string {
		if host.IsRunning(pid) {
			return "the child runs"
		}
		return ""
	})
}
