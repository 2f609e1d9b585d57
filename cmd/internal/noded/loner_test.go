//go:build e2e

package noded

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/testbed"
)

// TestNoDaemon_NextProcessLogsOutTheFormer: where no node daemon runs, a program that fails and is started
// again has its lock at once, and its machine is not fenced.
func TestNoDaemon_NextProcessLogsOutTheFormer(t *testing.T) {
	f := newServers(t, 1, "n1")
	for range 3 {
		a := f.loner("a", "n1")
		a.reads(t, "held")
		b := f.loner("b", "n1")
		b.reads(t, "in")
		f.eventually("b to queue before c", func() bool { s, _ := f.Status("lk1"); return s.GetWaiters() == 1 })
		b.silent(t, 500*time.Millisecond) // a runs
		a.End(syscall.SIGKILL)
		c := f.loner("c", "n1")
		b.reads(t, "held")
		b.say(t, "logout")
		b.reads(t, "out")
		c.reads(t, "held")
		c.End(syscall.SIGKILL)
	}
	f.noneFenced()
}

// TestNoDaemon_OtherProcessLogsOutTheFailed: the failure of one program costs the others nothing.
func TestNoDaemon_OtherProcessLogsOutTheFailed(t *testing.T) {
	f := newServersWith(t, steadyExpiry, 1, "n1")
	a := f.loner("a", "n1")
	a.reads(t, "held")
	b := f.loner("b", "n1")
	b.reads(t, "in")
	a.End(syscall.SIGKILL)
	b.reads(t, "held")
	time.Sleep(pastSteadyExpiry)
	b.say(t, "valid")
	if line, _ := b.reads(t, "valid"); line != "valid <nil> safe" {
		t.Error(line)
	}
	f.noneFenced()
}

// TestNoDaemon_MountedFileSystemNeedsAFence: nothing but a fence proves that a file system is not
// written any more.
func TestNoDaemon_MountedFileSystemNeedsAFence(t *testing.T) {
	f := newServersWith(t, testbed.ShortExpiry, 1, "n1")
	a := f.loner("a", "n1", "mount")
	a.reads(t, "held")
	a.End(syscall.SIGKILL)
	f.loner("b", "n1")
	f.eventually("the fence of n1", func() bool { return strings.Contains(f.Fenced(), "n1") })
}
