package noded

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
)

// python is Debian's, whose packages have gRPC.
const python = "/usr/bin/python3"

// TestPython: the example in deploy takes a lock over the socket, with code that protoc generates.
func TestPython(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "protoc")
	plugin := proctest.Need(t, "grpc_python_plugin")
	if out, err := exec.Command(python, "-c", "import grpc, google.protobuf").CombinedOutput(); err != nil {
		proctest.Missing(t, "%s with python3-grpcio and python3-protobuf: %v: %s", python, err, out)
	}
	f := newFarm(t, 1, "n1", "n2")
	generated := t.TempDir()
	out, err := exec.Command("protoc", "-I", "../../../proto", "--python_out", generated, "--grpc_python_out", generated,
		"--plugin", "protoc-gen-grpc_python="+plugin, "gulm/v1/core.proto", "gulm/v1/lock.proto", "gulm/v1/types.proto").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	example, err := filepath.Abs("../../../deploy/examples/lock.py")
	if err != nil {
		t.Fatal(err)
	}
	start := func(node string) *command {
		return f.start("lock.py on "+node, []string{f.socket(node), "PYTHONPATH=" + generated, "PYTHONDONTWRITEBYTECODE=1"}, python, example)
	}

	a := start("n1")
	a.reads(t, "working with token")
	b := start("n2")
	f.eventually("the second program to wait", func() bool { return f.session("n2", "lock.py").GetLocks() == 1 })
	b.silent(t, 100*time.Millisecond)
	a.say(t, "")
	if status := a.ends(t); status != 0 {
		t.Errorf("exit status %d", status)
	}
	b.reads(t, "working with token")
	b.End(syscall.SIGKILL)
	start("n1").reads(t, "working with token")
	f.noneFenced()
}
