//go:build e2e

package lockserver

import (
	"fmt"
	"os"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestTimerSlack_AllThreads(t *testing.T) {
	f := alone(t)
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", f.Procs[f.StartServers()].Process.Pid))
	f.Must(err)
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if os.IsPermission(err) {
			proctest.Missing(t, "CAP_SYS_NICE: %v", err)
		}
		if err == nil && string(slack) != fmt.Sprintln(timerSlack.Nanoseconds()) {
			t.Errorf("thread %s has a timer slack of %q ns", thread.Name(), slack)
		}
	}
}
