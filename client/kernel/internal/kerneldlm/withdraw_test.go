package kerneldlm

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
)

// withGFS2 returns a world whose nodes run these versions of Linux 6. All have the GFS2 "data" and the lockspace "other".
func withGFS2(t *testing.T, minors ...int) *world {
	t.Helper()
	w := newWorld(t, len(minors))
	for i, minor := range minors {
		m, dir := w.machines[i+1], gfs2+"/c:data"
		m.minor, m.dirs[gfs2], m.dirs[dir], m.dirs[dir+"/lock_module"] = minor, true, true, true
		m.files[dir+"/withdraw"] = "0"
		if minor >= 19 {
			m.files[dir+"/tune/withdraw_helper_timeout"] = "5"
		}
	}
	w.startAll()
	for n := 1; n <= len(minors); n++ {
		w.machines[n].mount("data")
		w.machines[n].mount("other")
	}
	time.Sleep(time.Second)
	return w
}

// withdraw makes the GFS2 leave its lockspace after an error.
func (m *machine) withdraw() {
	m.change(func() { m.files[gfs2+"/c:data/withdraw"], m.spaces["data"].withdrawn = "1", true })
	m.umount("data")
}

// TestWithdraw_MixedKernels: the other nodes replay the journal, also if the uevent came while no daemon ran. The node stays an
// ordinary member of other lockspaces, and can mount again.
func TestWithdraw_MixedKernels(t *testing.T) {
	for _, minors := range [][]int{{19, 19, 19}, {19, 1, 12}, {19, 18, 1}, {1, 19, 19}, {1, 1, 1}} {
		for _, missed := range []bool{false, true} {
			t.Run(fmt.Sprint(minors, missed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := withGFS2(t, minors...)
					first := w.machines[1]
					if missed {
						first.daemon.Close()
						time.AfterFunc(time.Second, first.start)
					}
					first.withdraw()
					w.checkMembers("data", 2, 3)
					first.change(func() { first.files[gfs2+"/c:data/withdraw"] = "0" })
					first.mount("data")
					first.umount("data")
					first.umount("other")
					w.checkMembers("other", 2, 3)
					for n := 2; n <= 3; n++ {
						w.machines[n].checkReplayed("data", 1)
						w.machines[n].checkReplayed("other")
					}
				})
			})
		}
	}
}

// TestWithdraw_DaemonIsKilled kills the daemon of a remaining node at each of its writes to the kernel.
func TestWithdraw_DaemonIsKilled(t *testing.T) {
	for _, minor := range []int{12, 18} {
		for writes := range int64(7) {
			synctest.Test(t, func(t *testing.T) {
				w := withGFS2(t, 19, minor)
				second := w.machines[2]
				second.daemon.Close()
				second.startFor(1 + writes)
				time.AfterFunc(time.Second, second.restartDaemon)
				w.machines[1].withdraw()
				w.checkMembers("data", 2)
				w.machines[1].umount("other")
				w.checkMembers("other", 2)
				second.checkReplayed("data", 1)
				second.checkReplayed("other")
			})
		}
	}
}

// TestWithdraw_WaitsForFence: Linux 6.13 to 6.17 can replay the journal only of a node that has failed.
func TestWithdraw_WaitsForFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withGFS2(t, 19, 14, 19)
		w.machines[1].withdraw()
		w.machines[2].checkWaits(string(client.WaitKernelLockspace) + " dlm:data")
		w.machines[3].checkReplayed("data")
		w.machines[1].crash()
		w.checkMembers("data", 2, 3)
		w.machines[2].checkReplayed("data", 1)
		w.machines[3].checkReplayed("data", 1)
		w.machines[2].checkWaits()
	})
}

// TestWithdraw_NoWait: among those kernels GFS2 arranges the replay itself, and an unmount is no withdrawal even if its uevent is lost.
func TestWithdraw_NoWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withGFS2(t, 14, 14, 19)
		first, third := w.machines[1], w.machines[3]
		third.daemon.Close()
		time.AfterFunc(time.Second, third.start)
		third.umount("data")
		w.checkMembers("data", 1, 2)
		first.change(func() { first.files[gfs2+"/c:data/withdraw"] = "1" })
		first.umount("data")
		w.checkMembers("data", 2)
		w.machines[2].checkReplayed("data")
	})
}

// TestWithdraw_HelperAnswers: since Linux 6.19 the answer belongs to gfs2_withdraw_helper, and 1 says that it has failed.
func TestWithdraw_HelperAnswers(t *testing.T) {
	for minor, want := range map[int]string{18: "1", 19: ""} {
		synctest.Test(t, func(t *testing.T) {
			m := withGFS2(t, minor).machines[1]
			m.daemon.handle(Event{Action: "offline", Path: "/fs/gfs2/c:data"})
			if got, _ := m.ReadFile(gfs2 + "/c:data/lock_module/withdraw"); got != want {
				t.Errorf("Linux 6.%d gets the answer %q, want %q", minor, got, want)
			}
		})
	}
}
