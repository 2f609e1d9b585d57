//go:build e2e

package noded

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestProgram_KilledReleasesItsLocks at once, and no machine is fenced.
func TestProgram_KilledReleasesItsLocks(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	a := f.holder("a", "n1")
	a.reads(t, "held")
	b := f.holder("b", "n2")
	b.reads(t, "in")
	b.silent(t, 100*time.Millisecond)
	a.End(syscall.SIGKILL)
	_, took := b.reads(t, "held")
	t.Logf("lock granted after %v", took)
	f.noneFenced()
}

// TestProgram_StoppedKeepsItsLocks for as long as it is stopped, and may use them at once.
func TestProgram_StoppedKeepsItsLocks(t *testing.T) {
	f := newServersWith(t, steadyExpiry, 1, "n1", "n2").startNodes()
	a := f.holder("a", "n1")
	a.reads(t, "held")
	b := f.holder("b", "n2")
	b.reads(t, "in")
	a.Signal(syscall.SIGSTOP)
	f.eventually("the servers to show that the program is stopped", func() bool {
		s := f.session("n1", "a")
		return s.GetStopped() && int(s.GetProgram().GetPid()) == a.Process.Pid && s.GetSinceMs() > 0
	})
	b.silent(t, pastSteadyExpiry)
	a.Signal(syscall.SIGCONT)
	a.say(t, "valid")
	if line, _ := a.reads(t, "valid"); line != "valid <nil> safe" {
		t.Error(line)
	}
	a.say(t, "exit")
	b.reads(t, "held")
	f.noneFenced()
}

// TestProgram_ChildrenKeepItsLocks: the locks of a program that is killed or logs out are released when the last process
// that it has passed them on to has ended.
func TestProgram_ChildrenKeepItsLocks(t *testing.T) {
	t.Parallel()
	for name, how := range map[string]string{"child": "child", "exec": "exec", "logout": "child"} {
		t.Run(name, func(t *testing.T) {
			f := newFarm(t, 1, "n1", "n2")
			a := f.holder("a", "n1")
			a.reads(t, "held")
			a.say(t, how)
			line, _ := a.reads(t, "child")
			var pid int
			if _, err := fmt.Sscanf(line, "child %d", &pid); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) }) // it has ended, unless the test failed
			b := f.holder("b", "n2")
			b.reads(t, "in")

			if name == "logout" {
				a.say(t, "logout")
				a.reads(t, "out")
			} else {
				a.Signal(syscall.SIGKILL)
			}
			b.silent(t, time.Second)
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			b.reads(t, "held")
			f.noneFenced()
		})
	}
}

// session returns what the master shows of the session of a process.
func (f *farm) session(node, process string) *gulmv1.Session {
	f.t.Helper()
	reply, err := gulmv1.NewCoreServiceClient(f.Dial("lk1")).Nodes(f.t.Context(), &gulmv1.NodesRequest{})
	if err != nil {
		f.t.Fatal(err)
	}
	for _, n := range reply.GetNodes() {
		for _, s := range n.GetSessions() {
			if n.GetName() == node && s.GetProcess() == process {
				return s
			}
		}
	}
	return nil
}

// runner starts a program on a node that runs a job.
func (f *farm) runner(name, node string, args ...string) *command {
	return f.start(name, []string{f.socket(node)}, "runner", args...)
}

// TestRunLocked_Interrupted: the lock is free at once, and the program may go on.
func TestRunLocked_Interrupted(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	a := f.runner("a", "n1")
	a.reads(t, "held")
	b := f.runner("b", "n2")
	b.silent(t, time.Second)
	a.Signal(syscall.SIGINT)
	b.reads(t, "held")
	if line, _ := a.reads(t, "ended"); line != "ended <nil>" {
		t.Error(line)
	}
	f.noneFenced()
}

// TestRunLocked_CommandKeepsTheLock of a killed program.
func TestRunLocked_CommandKeepsTheLock(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	a := f.runner("a", "n1", "command")
	line, _ := a.reads(t, "child")
	var pid, token int
	if _, err := fmt.Sscanf(line, "child %d %d", &pid, &token); err != nil || token == 0 {
		t.Fatal(line, err)
	}
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) }) // it has ended, unless the test failed
	b := f.runner("b", "n2")
	a.Signal(syscall.SIGKILL)
	b.silent(t, time.Second)
	a.say(t, "end")
	b.reads(t, "held")
	f.noneFenced()
}

// TestRunLocked_LogoutWithoutServers: the program does not wait for them. Its node daemon logs it out when
// they are back, although the program goes on.
func TestRunLocked_LogoutWithoutServers(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	a := f.runner("a", "n1")
	a.reads(t, "held")
	f.Procs["lk1"].End(syscall.SIGKILL)
	a.say(t, "end")
	a.reads(t, "ended")
	f.StartServer("lk1")
	f.runner("b", "n2").reads(t, "held")
	f.noneFenced()
}

// TestRunLocked_MachineWithoutFenceDevice: it gets locks with leases only, and may come and go.
func TestRunLocked_MachineWithoutFenceDevice(t *testing.T) {
	f := newExpiringFarm(t, "n1")
	f.startNode("web-1")
	f.eventually("node daemon of web-1 to listen", func() bool {
		_, err := os.Stat(filepath.Join(f.runDir("web-1"), nodeSocket))
		return err == nil
	})
	if line, _ := f.runner("a", "web-1").reads(t, "ended"); !strings.Contains(line, "no fence device") {
		t.Error(line)
	}
	b := f.runner("b", "web-1", "lease")
	b.reads(t, "held")
	c := f.runner("c", "n1", "lease")
	c.silent(t, time.Second)
	f.procs["web-1"].End(syscall.SIGKILL) // the machine has failed
	b.End(syscall.SIGKILL)
	c.reads(t, "held")
	f.noneFenced()
}
