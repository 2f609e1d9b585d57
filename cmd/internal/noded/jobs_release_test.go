//go:build e2e

package noded

import (
	"context"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// detachAndSleep starts a daemon, and waits until that has lost its parent.
const detachAndSleep = daemonWriter + "; " + untilWritten + "; : >detached; exec sleep 1000"

func (x *trial) isDetached() bool {
	_, err := os.Stat(x.path("detached"))
	return err == nil
}

// TestJob_CancelDuringStartKillsADaemon: the context ends before the node daemon has learned which process is the command.
func TestJob_CancelDuringStartSparesADaemon(t *testing.T) {
	proctest.Long(t)
	f := newJobFarm(t)
	x := f.newTrial("job", "")
	defer x.stopWriter()

	// The connection hangs on which Start names the process.
	var untilHang atomic.Int32
	cfg := client.Config{Socket: f.socketPath("n1")}
	cfg.Dialer = func(ctx context.Context, _ string) (net.Conn, error) {
		if untilHang.Add(-1) == 0 {
			<-ctx.Done()
		}
		return new(net.Dialer).DialContext(ctx, "unix", cfg.Socket)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		ended <- client.RunLocked(ctx, x.name, func(ctx context.Context) error {
			cmd := client.Command(ctx, "sh", "-c", detachAndSleep)
			cmd.Dir = x.dir
			untilHang.Store(1)
			return cmd.Run()
		}, client.WithConfig(cfg))
	}()

	f.eventually("the writer to detach", x.isDetached)
	f.eventually("that connection", func() bool { return untilHang.Load() <= 0 })
	cancel()
	if err := <-ended; err == nil {
		t.Error("the command was not killed")
	}
	x.queue()
	x.wantHandOver()
}

// TestJob_OwnCancelLeavesNoDaemon: only its parent ties the writer to the job, and the caller's Cancel ends that parent.
// What was a daemon before stays one.
func TestJob_OwnCancelLeavesNoDaemon(t *testing.T) {
	f := newJobFarm(t)
	const child = "setsid " + closedWriter + " </dev/null >/dev/null 2>&1; :"
	x := f.newTrial("child", "bystander graceful")
	x.launch("Command", child)
	x.wantCancelled()

	x = f.newTrial("daemon", "bystander graceful")
	x.launch("Command", detachAndSleep)
	x.launcher.reads(t, "bystander") // Start has returned
	f.eventually("the writer to detach", x.isDetached)
	x.queue()
	x.launcher.Signal(syscall.SIGINT)
	x.launcher.reads(t, "ended")
	x.wantHandOver()

	x = f.newTrial("away", "graceful")
	x.launch("Command", child)
	x.queue()
	f.procs["n1"].End(syscall.SIGKILL)
	x.launcher.Signal(syscall.SIGINT)
	f.eventually("the application to kill the writer", func() bool { return !host.IsRunning(x.writer) })
}

// Each release is tried beside what a finished command has left, beside a command that runs, and beside a daemon.
func TestJob_ExplicitReleaseNeedsTheEndOfItsProcesses(t *testing.T) {
	f := newJobFarm(t)
	for _, release := range []string{"unlock", "logout"} {
		x := f.newTrial(release, release)
		x.launch("Command", closedWriter+" & "+untilWritten)
		x.queue()
		if line, _ := x.launcher.reads(t, "ended"); !strings.Contains(line, "still run under the lock") {
			t.Errorf("%s: %s", release, line)
		}
		x.wantKept()

		x = f.newTrial(release+" early", release+" early")
		x.launch("Command", closedWriter+"; :")
		x.queue()
		x.f.Must(x.launcher.stdin.Close())
		x.wantKept()

		x = f.newTrial(release+" daemon", release)
		x.launch("Command", daemonWriter+"; "+untilWritten)
		x.queue()
		if line, _ := x.launcher.reads(t, "ended"); !strings.Contains(line, "still run") {
			t.Errorf("%s beside a daemon: %s", release, line)
		}
		x.wantKept()
	}
	f.noneFenced()
}
