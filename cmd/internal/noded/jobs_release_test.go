package noded

import (
	"syscall"
	"testing"
	"time"

	"lock_gulmd/fence/procstat"
)

// TestJob_OwnCancelLeavesNoDaemon: only its parent ties the writer to the job, and the caller's Cancel ends that parent.
// What was a daemon before stays one.
func TestJob_OwnCancelLeavesNoDaemon(t *testing.T) {
	f := newJobFarm(t)
	const child = "setsid " + closedWriter + " </dev/null >/dev/null 2>&1; :"
	x := f.newTrial("child", "bystander graceful")
	x.launch("Command", child)
	x.wantCancelled()

	x = f.newTrial("daemon", "graceful")
	x.launch("Command", daemonWriter+"; exec sleep 1000")
	x.queue()
	x.launcher.Signal(syscall.SIGINT)
	x.launcher.reads(t, "ended")
	x.wantNotKept()

	x = f.newTrial("away", "graceful")
	x.launch("Command", child)
	x.queue()
	f.procs["n1"].End(syscall.SIGKILL)
	x.launcher.Signal(syscall.SIGINT)
	f.eventually("the application to kill the writer", func() bool { return !procstat.Running(x.writer) })
}

// TestJob_ExplicitReleaseSparesWhatIsLeft of a finished command, but kills one that runs.
func TestJob_ExplicitReleaseSparesWhatIsLeft(t *testing.T) {
	f := newJobFarm(t)
	for _, release := range []string{"unlock", "logout"} {
		x := f.newTrial(release, release)
		x.launch("Command", closedWriter+" & "+untilWritten)
		x.queue()
		x.launcher.reads(t, "ended")
		time.Sleep(100 * time.Millisecond) // for a kill to take effect
		x.wantNotKept()

		x = f.newTrial(release+" early", release+" early")
		x.launch("Command", closedWriter+"; :")
		x.queue()
		x.f.Must(x.launcher.stdin.Close())
		x.next.reads(t, "held")
		f.eventually("the writer to be killed", func() bool { return !procstat.Running(x.writer) })
	}
	f.noneFenced()
}
