//go:build e2e

package noded

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// python is Debian's, whose packages have gRPC.
const python = "/usr/bin/python3"

// pythonExample is what proto/protocol.md explains.
const pythonExample = "../../../deploy/examples/lock.py"

// pythonEnv returns the environment in which a script finds the example, and the code that protoc generates.
func pythonEnv(t *testing.T) []string {
	t.Helper()
	proctest.Long(t)
	proctest.Need(t, "protoc")
	plugin := proctest.Need(t, "grpc_python_plugin")
	if out, err := exec.Command(python, "-c", "import grpc, google.protobuf").CombinedOutput(); err != nil {
		proctest.Missing(t, "%s with python3-grpcio and python3-protobuf: %v: %s", python, err, out)
	}
	generated := t.TempDir()
	out, err := exec.Command("protoc", "-I", "../../../proto", "--python_out", generated, "--grpc_python_out", generated,
		"--plugin", "protoc-gen-grpc_python="+plugin, "gulm/v1/core.proto", "gulm/v1/lock.proto", "gulm/v1/types.proto").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return []string{"PYTHONPATH=" + generated + ":" + absolute(t, filepath.Dir(pythonExample)), "PYTHONDONTWRITEBYTECODE=1"}
}

func absolute(t testing.TB, path string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// pythonFarm returns a cluster of two nodes, and a function that starts a script there.
func pythonFarm(t *testing.T, servers int) (*farm, func(node, script string, args ...string) *command) {
	t.Helper()
	env := pythonEnv(t)
	f := newFarm(t, servers, "n1", "n2")
	return f, func(node, script string, args ...string) *command { return f.startPython(env, node, script, args...) }
}

func (f *farm) startPython(env []string, node, script string, args ...string) *command {
	return f.start(filepath.Base(script)+" on "+node, append([]string{f.socket(node)}, env...), python, append([]string{absolute(f.t, script)}, args...)...)
}

// TestPython_LeasesOnly: the example requests the cluster's lease, and does not write while its lock is in doubt.
func TestPython_LeasesOnly(t *testing.T) {
	env := pythonEnv(t)
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 600")
	p := f.startPython(env, "n1", pythonExample)
	p.reads(t, "working with token")
	f.Kill("lk1")
	time.Sleep(pastSteadyExpiry)
	p.say(t, "")
	p.silent(t, time.Second)
	f.StartServer("lk1")
	p.reads(t, "done with token")
	if status := p.ends(t); status != 0 {
		t.Errorf("exit status %d:\n%s", status, p.Log)
	}
}

func TestPython_LeaseThatHasRunOutStaysInvalid(t *testing.T) {
	env := pythonEnv(t)
	f := newLeasesFarm(t, steadyExpiry+" cluster_lease = 6")
	p := f.startPython(env, "n1", pythonExample)
	p.reads(t, "working with token")
	f.Kill("lk1")
	time.Sleep(7 * time.Second)
	f.StartServer("lk1")
	p.say(t, "")
	if status := p.ends(t); status == 0 || !strings.Contains(said(p), "the lease has run out") {
		t.Errorf("exit status %d:\n%s", status, p.Log)
	}
}

// TestPython: the example in deploy takes a lock over the socket.
func TestPython(t *testing.T) {
	f, start := pythonFarm(t, 1)
	a := start("n1", pythonExample)
	a.reads(t, "working with token")
	b := start("n2", pythonExample)
	f.eventually("the second program to wait", func() bool { s, _ := f.Status(f.Master()); return s.GetWaiters() == 1 })
	b.silent(t, 100*time.Millisecond)
	a.say(t, "")
	if status := a.ends(t); status != 0 {
		t.Errorf("exit status %d", status)
	}
	b.reads(t, "working with token")
	b.End(syscall.SIGKILL)
	start("n1", pythonExample).reads(t, "working with token")
	f.noneFenced()
}

// TestPython_Resumes: a holder keeps its lock and a waiter its request through a failover and restarts of their node daemons.
func TestPython_Resumes(t *testing.T) {
	f, start := pythonFarm(t, 3)
	holder := start("n1", pythonExample)
	holder.reads(t, "working with token")
	waiter := start("n2", pythonExample)
	f.eventually("the second program to wait", func() bool { s, _ := f.Status(f.Master()); return s.GetWaiters() == 1 })

	f.Kill(f.Master())
	f.Master()
	for _, node := range []string{"n1", "n2"} {
		f.procs[node].End(syscall.SIGKILL)
		f.startNode(node)
		f.awaitNode(node)
	}
	waiter.silent(t, 500*time.Millisecond)

	holder.say(t, "")
	waiter.reads(t, "working with token")
	waiter.say(t, "")
	for _, p := range []*command{holder, waiter} {
		if status := p.ends(t); status != 0 {
			t.Errorf("exit status %d:\n%s", status, p.Log)
		}
	}
}

// TestPython_ConvertsOnBrokenStreams: each increment of a value block counts once, although results are lost and the master fails.
func TestPython_ConvertsOnBrokenStreams(t *testing.T) {
	const rounds = 25
	f, start := pythonFarm(t, 3)
	holder := start("n1", pythonExample)
	holder.reads(t, "working with token")
	var counters []*command
	for _, node := range []string{"n1", "n2"} {
		p := start(node, "testdata/count.py", node, strconv.Itoa(rounds))
		p.reads(t, "denied twice")
		counters = append(counters, p)
	}
	for _, p := range append(counters, holder) {
		p.say(t, "")
	}

	seen := map[string]bool{}
	for round := range rounds {
		if round == 3 {
			f.Kill(f.Master())
		}
		for _, p := range counters {
			line, _ := p.reads(t, "count ")
			seen[line] = true
		}
	}
	for n := 1; n <= rounds*len(counters); n++ {
		if !seen["count "+strconv.Itoa(n)] {
			t.Fatalf("no process has counted %d: %v", n, seen)
		}
	}
}
