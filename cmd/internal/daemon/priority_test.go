package daemon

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
	if nice, err := syscall.Getpriority(syscall.PRIO_PROCESS, own); err != nil || nice != noNice {
		proctest.Missing(t, "a nice value of 0, the test has %d: %v", noNice-nice, err)
	}
	if err := syscall.Setpriority(syscall.PRIO_PROCESS, own, serverNice); err != nil {
		proctest.Missing(t, "CAP_SYS_NICE: %v", err)
	}
	if err := syscall.Setpriority(syscall.PRIO_PROCESS, own, 0); err != nil {
		t.Fatal(err)
	}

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
