//go:build e2e

package dlm

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
)

// withGFS2 returns a world whose nodes run these versions of Linux 6. All have the GFS2 "data" and the lockspace "other".
func withGFS2(t *testing.T, minors ...int) *world {
	t.Helper()
	w := newWorld(t, len(minors))
	for i, minor := range minors {
		m, dir := w.machines[i+1], gfs2+"/c:data"
		m.minor, m.dirs[gfs2], m.dirs[dir], m.dirs[dir+"/lock_module"] = minor, true, true, true
		m.files[dir+"/withdraw"], m.files[dir+"/fsname"] = "0", fmt.Sprint("c:data.", i)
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
func (m *testMachine) withdraw() {
	m.change(func() { m.files[gfs2+"/c:data/withdraw"], m.spaces["data"].withdrawn = "1", true })
	m.umount("data")
}

// TestWithdraw_MixedKernels: the other nodes replay the journal, also if the uevent came while no daemon ran. The node stays an
// ordinary member of other lockspaces, and can mount again.
func TestWithdraw_MixedKernels(t *testing.T) {
	for _, minors := range [][]int{{19, 19, 19}, {19, 1, 12}, {19, 18, 1}, {1, 19, 19}, {14, 19, 19}} {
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
		w.machines[2].checkWaits(string(machine.WaitKernelLockspace) + " dlm:data")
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

// holdAssignment lets the next recovery stand where node 1 has forgotten the slots, because two other nodes have no path.
func (w *world) holdAssignment(a, b int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.onStart = func() { w.broken[[2]int{a, b}], w.onStart = true, nil }
}

// TestWithdraw_DuringAssignment: kernels that ask each other for the replay lose nothing if they have forgotten the slots. That also
// holds for an unmount that a daemon of the former release reports as a withdrawal. A newer kernel relies on them.
func TestWithdraw_DuringAssignment(t *testing.T) {
	for minor, fenced := range map[int][]int{12: nil, 14: nil, 18: nil, 19: {1}} {
		t.Run(fmt.Sprint(minor), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := withGFS2(t, min(minor, 18), min(minor, 18), minor, min(minor, 18))
				f := w.startFencing()
				w.holdAssignment(2, 3)
				w.machines[4].withdraw()
				time.Sleep(time.Second)
				w.machines[3].withdraw()
				w.setPath(2, 3, false)
				w.checkFenced(f, fenced...)
				w.checkMembers("data", []int{1, 2}[len(fenced):]...)
			})
		})
	}
}

// TestWithdraw_OtherLockspaceAssigns: the withdrawn node leaves another lockspace whose kernel has forgotten the slots, while the
// first lockspace has not started yet. It is not reported there.
func TestWithdraw_OtherLockspaceAssigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withGFS2(t, 12, 12, 19, 12, 12)
		w.machines[4].umount("other")
		w.machines[2].umount("data")
		w.checkMembers("data", 1, 3, 4, 5)
		w.setPath(4, 5, true)
		w.machines[3].withdraw()
		time.Sleep(time.Second)
		w.holdAssignment(2, 3)
		w.machines[5].umount("other")
		time.Sleep(time.Second)
		w.machines[3].umount("other")
		w.checkMembers("other", 1, 2)
		w.setPath(4, 5, false)
		w.checkMembers("data", 1, 4, 5)
		w.machines[1].checkReplayed("data", 3)
		w.machines[1].checkReplayed("other")
	})
}

// TestWithdraw_OtherLockspaceJoins: one node waits for the slots of another lockspace, which a second node is joining with the
// withdrawn one. Neither lockspace waits for the other for good.
func TestWithdraw_OtherLockspaceJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withGFS2(t, 12, 12, 19, 12, 12)
		w.machines[2].umount("other")
		w.machines[4].umount("data")
		time.Sleep(time.Second)
		w.holdAssignment(3, 4)
		w.machines[5].umount("other")
		time.Sleep(time.Second)
		w.machines[3].withdraw()
		go w.machines[2].ask("other", "online")
		time.Sleep(time.Second)
		w.setPath(3, 4, false)
		w.checkMembers("other", 1, 2, 3, 4)
		w.checkMembers("data", 1, 2, 5)
		w.machines[3].umount("other")
		w.checkMembers("other", 1, 2, 4)
		for n := 1; n <= 2; n++ {
			w.machines[n].checkReplayed("data", 3)
			w.machines[n].checkReplayed("other")
		}
	})
}

// TestController_randomWithdrawal: a node withdraws while all mount and unmount another lockspace, and daemons are killed.
func TestController_randomWithdrawal(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		t.Helper()
		w := withGFS2(t, 12, 12, 19, 18)
		var actors sync.WaitGroup
		for n := 1; n <= 4; n++ {
			m, random := w.machines[n], rand.New(rand.NewPCG(seed, uint64(n)))
			actors.Go(func() {
				for i := range 4 {
					time.Sleep(time.Duration(random.IntN(15)) * time.Millisecond)
					if n == 3 && i == 1 {
						m.withdraw()
					}
					if random.IntN(3) == 0 {
						m.daemon.Close()
						m.startFor(1 + random.Int64N(10))
						time.Sleep(time.Duration(random.IntN(15)) * time.Millisecond)
						m.restartDaemon()
					}
					m.ask("other", []string{"offline", "online"}[i%2])
				}
			})
		}
		actors.Wait()
		w.checkMembers("data", 1, 2, 4)
		w.checkMembers("other", 1, 2, 3, 4)
		w.machines[3].umount("other")
		w.checkMembers("other", 1, 2, 4)
		for _, n := range []int{1, 2, 4} {
			w.machines[n].checkReplayed("data", 3)
			w.machines[n].checkReplayed("other")
		}
	})
}
