//go:build e2e

package noded

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// fullPipe returns the only reader of a named pipe that takes no further byte.
func (f *farm) fullPipe() *os.File {
	path := filepath.Join(f.t.TempDir(), "log")
	f.Must(syscall.Mkfifo(path, 0o600))
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	f.Must(err)
	for err == nil {
		_, err = syscall.Write(fd, make([]byte, 4096))
	}
	pipe := os.NewFile(uintptr(fd), path)
	f.t.Cleanup(func() { _ = pipe.Close() })
	return pipe
}

// startLoggingTo starts a daemon whose output, with all that gRPC can log, goes to a named pipe.
func (f *farm) startLoggingTo(pipe *os.File, daemon *exec.Cmd) *command {
	args := append([]string{"-c", `exec "$@" >"$0" 2>&1`, pipe.Name()}, daemon.Args...)
	return f.start(daemon.Args[0], []string{"GRPC_GO_LOG_SEVERITY_LEVEL=info"}, "sh", args...)
}

func TestBlockedLog_MasterGrantsAndFences(t *testing.T) {
	f := newServersWith(t, testbed.ShortExpiry, 1, "n1", "n2")
	f.Master()
	f.Stop("lk1")
	server := f.startLoggingTo(f.fullPipe(), f.Machine("lk1").ServerCommand("--audit-log", f.fullPipe().Name()))
	f.startNodes()
	a := f.holder("a", "n1")
	a.reads(t, "held")
	b := f.holder("b", "n2")
	b.reads(t, "in")

	f.procs["n1"].End(syscall.SIGKILL)
	b.reads(t, "held")
	_, err := f.Admin("lk1").ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: "n2", Reason: "a call with an audit record"})
	f.Must(err)
	f.eventually("both fences", func() bool { return strings.HasPrefix(f.Fenced(), "n1 n2") })
	server.Signal(syscall.SIGTERM)
	server.Exits(0)
}

func TestBlockedLog_JobEndsWithItsLease(t *testing.T) {
	f := newServersWith(t, testbed.ShortExpiry, 1, "n1")
	f.startLoggingTo(f.fullPipe(), f.Machine("n1").NodeCommand())
	f.awaitNode("n1")
	job := f.run("n1", `trap "" TERM; echo held; read line`, "--lockspace", "leased", "--lease", "5s")
	job.reads(t, "held")
	f.Kill("lk1")
	job.Exits(-1)
}

func TestBlockedLog_FatalErrorEndsTheDaemon(t *testing.T) {
	f := newFarm(t, 1, "n1")
	statuses := map[*exec.Cmd]int{
		f.Machine("lk1").ServerCommand():                   ExitFailed, // one is running
		f.Machine("n1").NodeCommand():                      ExitFailed,
		f.Machine("lk1").ServerCommand("--log-level=loud"): ExitConfig,
		f.Machine("n1").NodeCommand("--log-level=loud"):    ExitConfig,
	}
	blocked, read := map[*exec.Cmd]*command{}, map[*exec.Cmd]*proctest.Command{}
	for daemon := range statuses { // all at once, since most wait for seconds before they exit
		blocked[daemon], read[daemon] = f.startLoggingTo(f.fullPipe(), daemon), proctest.Start(t, daemon)
	}
	for daemon, status := range statuses {
		blocked[daemon].Exits(status)
		read[daemon].Exits(status)
		if log := read[daemon].Log.String(); !strings.Contains(log, "level=ERROR") && !strings.Contains(log, "loud") {
			t.Errorf("%v gives no reason:\n%s", daemon.Args, log)
		}
	}
}

func TestClosedLog_IsSurvivedAndReported(t *testing.T) {
	f := newServers(t, 1, "n1")
	f.Master()
	f.Stop("lk1")
	pipe := f.fullPipe()
	f.startLoggingTo(pipe, f.Machine("lk1").ServerCommand())
	f.startLoggingTo(pipe, f.Machine("n1").NodeCommand())
	f.awaitNode("n1")
	f.Must(pipe.Close())
	for _, kind := range []diagnosis.Kind{diagnosis.KindLogDropped, diagnosis.KindNodeLog} {
		f.eventually(string(kind), func() bool {
			status, _ := f.Status("lk1")
			return slices.ContainsFunc(status.GetWaits(), func(w *gulmv1.Wait) bool { return w.GetKind() == string(kind) })
		})
	}
	f.holder("a", "n1").reads(t, "held")

	pipe, err := os.Open(pipe.Name())
	f.Must(err)
	defer pipe.Close()
	var log proctest.Log
	go func() { _, _ = io.Copy(&log, pipe) }()
	f.eventually("both daemons to log the loss", func() bool { return strings.Count(log.String(), "log lines were dropped") >= 2 })
}
