//go:build e2e

package noded

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/jobcmd"
	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
)

func TestMain(m *testing.M) {
	proctest.EndAtOnce()
	fence.Supervise()
	testbed.SetParallel(12)
	testscript.Main(tuned{m}, map[string]func(){
		"lock_gulmd": func() { os.Exit(lockserver.Main(os.Args[1:], os.Stdout, os.Stderr)) },
		"gulm_noded": func() {
			debug.SetTraceback("crash") // as in cmd/gulm_noded: systemd restarts no daemon that its SIGABRT ends with status 2
			os.Exit(Main(os.Args[1:], os.Stdout, os.Stderr))
		},
		"program":   program,
		"gulm_tool": func() { os.Exit(tool.Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr, toolCommand)) },
		"gulm_run":  func() { os.Exit(runcmd.Main(os.Args[1:], os.Stdout, os.Stderr)) },
		"runner":    runner,
		"jobapp":    jobApp,
	})
}

// tuned tunes the process that runs the tests. The commands, which are the same binary, keep the product's settings.
type tuned struct{ *testing.M }

func (m tuned) Run() int {
	proctest.TuneForSimulation()
	return m.M.Run()
}

// toolCommand is gulm_tool as far as it needs a node daemon.
func toolCommand(env *tool.Env) *cobra.Command {
	root := &cobra.Command{Use: "gulm_tool"}
	root.AddCommand(jobcmd.RunCommand(env), jobcmd.LeaderCommand(env), jobcmd.CTDBCommand(env))
	return root
}

// farm is a cluster of real processes on loopback addresses: lock servers, and a node daemon for each
// node, each with a run folder of its own.
type farm struct {
	*testbed.Cluster
	t       testing.TB
	procs   map[string]*command
	nodeEnv []string // is added to the environment of node daemons
	endsNow bool     // its operator gives end-job the flag --now
}

// command is a running command.
type command struct {
	*proctest.Command
	lines chan string // of standard output
	stdin io.WriteCloser
}

// newFarm starts so many lock servers, and a node daemon on each node.
func newFarm(t testing.TB, servers int, nodes ...string) *farm {
	t.Helper()
	return newServers(t, servers, nodes...).startNodes()
}

// pastExpiry is longer than the expiry time of newExpiringFarm.
const pastExpiry = testbed.ShortExpiryTime + time.Second

// steadyExpiry is for a test whose locks must still be safe after the expiry time. They are in jeopardy after a stall of half of it.
const (
	steadyExpiry     = "heartbeat_rate = 0.5 allowed_misses = 11"
	pastSteadyExpiry = 7 * time.Second
)

// newExpiringFarm is newFarm with one lock server, for a test that waits for the expiry time.
func newExpiringFarm(t testing.TB, nodes ...string) *farm {
	t.Helper()
	return newServersWith(t, testbed.ShortExpiry, 1, nodes...).startNodes()
}

func (f *farm) startNodes() *farm {
	f.t.Helper()
	for _, name := range f.Nodes {
		f.startNode(name)
	}
	for _, name := range f.Nodes {
		f.awaitNode(name)
	}
	return f
}

// awaitNode returns when the node daemon of a node listens.
func (f *farm) awaitNode(name string) {
	f.t.Helper()
	f.Must(f.Machine(name).WaitNode(f.t.Context()))
}

// awaitLockspace returns when the node daemon listens for a lockspace under both names. It creates them after the node's socket.
func (f *farm) awaitLockspace(name, lockspace string) {
	f.t.Helper()
	path := filepath.Join(f.runDir(name), programs.LockspaceDir(lockspace), lockspaceSocket)
	f.eventually(path, func() bool {
		conn, err := new(net.Dialer).DialContext(f.t.Context(), "unix", path)
		return err == nil && conn.Close() == nil
	})
}

// newServers starts so many lock servers of a cluster with these nodes.
func newServers(t testing.TB, servers int, nodes ...string) *farm {
	t.Helper()
	// Only with the shorter time does a gap in the heartbeats show as a fence.
	return newServersWith(t, proctest.Size(testbed.LongExpiry, steadyExpiry), servers, nodes...)
}

func newServersWith(t testing.TB, settings string, servers int, nodes ...string) *farm {
	t.Helper()
	if t, ok := t.(*testing.T); ok {
		t.Parallel() // most of the time nothing happens
	}
	f := &farm{t: t, procs: map[string]*command{}, Cluster: testbed.NewCluster(t, localcluster.Config{
		Name: "farm", Servers: localcluster.Names("lk", servers), Nodes: nodes, Settings: settings, NodeSettings: `unfenced = ["web-*"]`,
	})}
	for _, name := range f.Servers {
		f.StartServer(name)
	}
	return f
}

// eventually waits until a condition is true.
func (f *farm) eventually(what string, is func() bool) {
	f.t.Helper()
	for began := time.Now(); !is(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > proctest.Deadline {
			f.t.Fatalf("waited %v in vain for %s", proctest.Deadline, what)
		}
	}
}

// startNode starts the node daemon of a machine, which need not be in nodes.ccs.
func (f *farm) startNode(name string, more ...string) *command {
	m, err := f.AddMachine(name)
	f.Must(err)
	args := m.NodeCommand(more...).Args
	return f.start(name, f.nodeEnv, args[0], args[1:]...)
}

func (f *farm) runDir(node string) string { return f.Machine(node).RunDir }

func (f *farm) socketPath(node string) string { return f.Machine(node).Socket() }

// socket returns the environment in which programs find the daemon of a node.
func (f *farm) socket(node string) string { return "GULM_SOCKET=" + f.socketPath(node) }

// start starts a command that ends with the test.
func (f *farm) start(name string, env []string, program string, args ...string) *command {
	f.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), env...)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		f.t.Fatal(err)
	}
	out, written := io.Pipe()
	cmd.Stdout = written
	p := &command{Command: proctest.Start(f.t, cmd), lines: make(chan string, 1024), stdin: stdin}
	f.procs[name] = p
	go func() {
		<-p.Exited
		_ = written.Close()
	}()
	go func() {
		defer close(p.lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			p.lines <- s.Text()
		}
	}()
	return p
}

// reads returns when the process has written a line that begins with want, and how long that took.
func (p *command) reads(t testing.TB, want string) (line string, took time.Duration) {
	t.Helper()
	began := time.Now()
	timeout := time.After(proctest.Deadline)
	for {
		select {
		case line, ok := <-p.lines:
			if !ok {
				t.Fatalf("%v ended without %q:\n%s", p.Args, want, p.Log)
			}
			if strings.HasPrefix(line, want) {
				return line, time.Since(began)
			}
		case <-timeout:
			t.Fatalf("%v does not write %q", p.Args, want)
		}
	}
}

// silent checks that the process writes nothing for a while.
func (p *command) silent(t testing.TB, d time.Duration) {
	t.Helper()
	select {
	case line := <-p.lines:
		t.Fatalf("%v wrote %q", p.Args, line)
	case <-time.After(d):
	}
}

func (f *farm) noneFenced() {
	f.t.Helper()
	if calls := f.Fenced(); calls != "" {
		f.t.Errorf("fenced:\n%s", calls)
	}
}

// holder starts a program on a node that takes the lock "job".
func (f *farm) holder(name, node string, args ...string) *command {
	return f.start(name, []string{f.socket(node)}, "program", append([]string{name}, args...)...)
}

// loner starts a program on a node that logs in without the node daemon.
func (f *farm) loner(name, node string, args ...string) *command {
	return f.start(name, append(f.withoutDaemon(), "NODE="+node), "program", append([]string{name}, args...)...)
}

// program is a local program: it takes the lock "job", says so, and obeys the lines that it reads.
// Options are words: keep, fence, mount. With SERVERS and NODE it logs in without the node daemon.
func program() {
	if os.Args[1] == "count" {
		fmt.Println("error", count(os.Args[2]))
		return
	}
	cfg := client.Config{Process: os.Args[1]}
	options := os.Args[2:]
	if slices.Contains(options, "keep") {
		cfg.OnEnd, cfg.Process = client.KeepLocks, "keeper"
	}
	if slices.Contains(options, "fence") {
		cfg.OnEnd = client.FenceNode
	}
	if servers := os.Getenv("SERVERS"); servers != "" {
		cfg.Cluster, cfg.Node, cfg.Servers = "farm", os.Getenv("NODE"), strings.Split(servers, ",")
	}
	fail := func(err error) {
		fmt.Println("error", err)
		os.Exit(1)
	}
	ctx := context.Background()
	node, err := client.Dial(ctx, cfg)
	if err != nil {
		fail(err)
	}
	fmt.Println("in", node.Name(), node.Session())
	space, err := node.Join(ctx, "jobs", client.JoinOptions{})
	if err != nil {
		fail(err)
	}
	if slices.Contains(options, "mount") {
		recover := func(context.Context, client.Recovery) error { return nil }
		if _, err := space.Mount(ctx, client.MountOptions{Journals: 1, OnRecover: recover}); err != nil {
			fail(err)
		}
	}
	lock, err := space.Lock(ctx, "job", client.EX)
	if err != nil {
		fail(err)
	}
	fmt.Println("held", lock.Token())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		switch lines.Text() {
		case "valid":
			fmt.Println("valid", lock.Valid(), node.State())
		case "logout":
			if err := node.Logout(ctx); err != nil {
				fail(err)
			}
			fmt.Println("out")
		case "child":
			child := exec.Command("sleep", "600")
			node.Inherit(child)
			if err := child.Start(); err != nil {
				fail(err)
			}
			fmt.Println("child", child.Process.Pid)
		case "exec":
			if err := node.KeepOverExec(); err != nil {
				fail(err)
			}
			fail(syscall.Exec("/bin/sh", []string{"sh", "-c", "sleep 600 & echo child $!; read line"}, os.Environ()))
		case "exit":
			os.Exit(0)
		}
	}
	select {}
}

// runner is a local program that runs a job under the lock "job" until it is interrupted or reads a line,
// and then lives on. With the argument "command" the job is a command of its own, with "lease"
// the lock has one, and with "deaf" it ignores its context. With "guarded" it does that too, and sets Config.Lease.
func runner() {
	lines := make(chan string)
	go func() {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			lines <- input.Text()
		}
	}()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var options []client.RunOption
	if slices.Contains(os.Args, "lease") {
		options = append(options, client.WithLockspace("web", client.JoinOptions{Policy: client.PolicyLease, Lease: pastExpiry}))
	}
	if slices.Contains(os.Args, "guarded") {
		options = append(options, client.WithConfig(client.Config{Lease: jobLease}), client.WithOnWait(func(string) { fmt.Println("waiting") }))
	}
	err := client.RunLocked(ctx, "job", func(ctx context.Context) error {
		fmt.Println("held", client.LockFrom(ctx).Token())
		if slices.Contains(os.Args, "command") {
			sh := client.Command(ctx, "sh", "-c", "echo child $$ $GULM_TOKEN; read line")
			sh.Stdin, sh.Stdout = os.Stdin, os.Stdout
			return sh.Run()
		}
		if slices.Contains(os.Args, "exec") {
			return client.Exec(ctx, "sh", "-c", "trap '' TERM; echo executed; read line")
		}
		if slices.Contains(os.Args, "guarded") || slices.Contains(os.Args, "deaf") {
			<-lines
		}
		select {
		case <-lines:
		case <-ctx.Done():
		}
		return nil
	}, options...)
	fmt.Println("ended", err)
	select {}
}

func (p *command) say(t testing.TB, line string) {
	t.Helper()
	if _, err := fmt.Fprintln(p.stdin, line); err != nil {
		t.Fatal(p.Args, err)
	}
}

func itoa(n int) string { return strconv.Itoa(n) }

// withoutDaemon is the environment of a program that logs in by itself. It keeps its files out of the machine's /run.
func (f *farm) withoutDaemon() []string {
	return []string{"SERVERS=" + f.Addresses()[0], "XDG_RUNTIME_DIR=" + f.Dir, "GULM_SOCKET=" + f.Dir + "/" + nodeSocket}
}
