//go:build e2e

package lockserver

import (
	"os"
	"runtime"
	"strconv"
	"syscall"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestPriority_AllThreads: no thread of a server is left behind, whether it began before or
// after the change.
func TestPriority_AllThreads(t *testing.T) {
	own := syscall.Getpid()
	before, err := syscall.Getpriority(syscall.PRIO_PROCESS, own)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setpriority(syscall.PRIO_PROCESS, own, serverNice); err != nil {
		proctest.Missing(t, "CAP_SYS_NICE: %v", err)
	}
	if err := syscall.Setpriority(syscall.PRIO_PROCESS, own, 0); err != nil {
		t.Fatal(err)
	}
	proctest.Renice(noNice-before, 0)
	defer proctest.Renice(serverNice, noNice-before)

	raisePriority()
	release := make(chan struct{})
	defer close(release)
	for range 10 {
		began := make(chan struct{})
		go func() {
			runtime.LockOSThread()
			close(began)
			<-release
		}()
		<-began
	}

	threads, err := os.ReadDir("/proc/self/task")
	if err != nil || len(threads) < 10 {
		t.Fatalf("%d threads, %v", len(threads), err)
	}
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if nice, err := syscall.Getpriority(syscall.PRIO_PROCESS, id); err == nil && nice != noNice-serverNice {
			t.Errorf("thread %d has the nice value %d", id, noNice-nice)
		}
	}
}

func TestPriority_ServerOfATestHasThatOfTheTest(t *testing.T) {
	f := alone(t)
	server, err := syscall.Getpriority(syscall.PRIO_PROCESS, f.Procs[f.StartServers()].Process.Pid)
	f.Must(err)
	own, err := syscall.Getpriority(syscall.PRIO_PROCESS, syscall.Getpid())
	f.Must(err)
	if server != own {
		t.Errorf("the server has the nice value %d, the test %d", noNice-server, noNice-own)
	}
}
