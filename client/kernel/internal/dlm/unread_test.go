//go:build e2e

package dlm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
)

// TestController_randomLateThreads: the kernels' threads often read a start only when the next view has begun.
func TestController_randomLateThreads(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		t.Helper()
		w, random := newWorld(t, 4), rand.New(rand.NewPCG(seed, 0))
		w.machines[1].minor, w.machines[2].minor, w.machines[3].minor = 18, 19, 19
		w.lag = func(*testMachine) time.Duration { return time.Millisecond << random.IntN(11) }
		w.runRandom(seed)
	})
}

// delayThread makes the kernel read its next start late.
func (m *testMachine) delayThread(by time.Duration) {
	m.change(func() {
		m.w.lag = func(starting *testMachine) time.Duration {
			if starting != m {
				return 0
			}
			m.w.lag = nil
			return by
		}
	})
}

// TestUnreadStart_KeepsRemovedMember: node 3 fails while the kernel of node 1 has not read the start that removes node 2.
func TestUnreadStart_KeepsRemovedMember(t *testing.T) {
	for how, c := range map[string]struct {
		remove   func(*testMachine)
		replayed []int
	}{
		"unmount":    {func(m *testMachine) { m.umount("data") }, []int{3}},
		"crash":      {(*testMachine).crash, []int{2, 3}},
		"withdrawal": {(*testMachine).withdraw, []int{2, 3}},
	} {
		for _, minor := range []int{12, 19} {
			for _, restarts := range []bool{false, true} {
				t.Run(fmt.Sprint(how, minor, restarts), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						w := withGFS2(t, minor, 19, 19)
						first := w.machines[1]
						first.umount("other")
						w.checkMembers("other", 2, 3)
						first.delayThread(20 * time.Second)
						c.remove(w.machines[2])
						time.Sleep(2 * w.fenceTime)
						w.machines[3].crash()
						time.Sleep(time.Second)
						if restarts {
							first.restartDaemon()
						}
						first.checkWaits(string(machine.WaitKernelLockspace) + " dlm:data")
						time.Sleep(20 * time.Second)
						w.checkMembers("data", 1)
						first.checkReplayed("data", c.replayed...)
						first.checkWaits()
					})
				})
			}
		}
	}
}

// TestUnreadStart_Limits: a stop waits only while a start may be unread, and a log that never shows it blocks nothing for good.
func TestUnreadStart_Limits(t *testing.T) {
	const done = "dlm_recover 1 generation 2 done: 0 ms"
	for name, c := range map[string]struct {
		before, after []string
		killed, quiet bool
		want          time.Duration
	}{
		"read":                   {before: []string{done}, after: []string{"do_ls_recovery 3 interrupted"}},
		"read by Linux 5.10":     {before: []string{done}, after: []string{"dlm_recover 3 error -4"}},
		"read in a second mount": {before: []string{done, "joining the lockspace group..."}, after: []string{"dlm_recover 1 error -4"}},
		"unread":                 {before: []string{done}, want: unreadLimit},
		"previous one ends late": {before: []string{"dlm_recover 1"}, after: []string{done}, want: unreadLimit},
		"being read":             {before: []string{done}, after: []string{"dlm_recover 3"}, want: unreadLimit},
		"perhaps never written":  {before: []string{done}, killed: true, want: unknownLimit},
		"log is off":             {before: []string{done}, quiet: true, want: unknownLimit},
		"log is overwritten":     {want: unknownLimit},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newWorld(t, 1).machines[1]
			m.w.startAll()
			synctest.Wait()
			s := &space{Controller: m.daemon, name: "data", note: &spaceNote{}}
			m.change(func() { m.say("data", c.before...) })
			s.note.Unread = &unreadStart{After: s.newestRecovery().number, Written: !c.killed}
			m.change(func() {
				m.say("data", c.after...)
				if c.quiet {
					m.files[cluster+"/log_info"] = "0"
				}
			})
			began := time.Now()
			if err := s.awaitRead(); err != nil || time.Since(began) != c.want {
				t.Errorf("%s: waits for %v, want %v: %v", name, time.Since(began), c.want, err)
			}
		})
	}
}

// The kernel has a member that has left until its next start, and would report it if its entry in comms were gone by then.
func TestLeave_WithoutASlotKeepsTheEntryUntilTheStart(t *testing.T) {
	for name, c := range map[string]struct{ started, slots, kept bool }{
		"without a slot":        {started: true, kept: true},
		"with a slot":           {started: true, slots: true},
		"unknown to the kernel": {},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newWorld(t, 2).machines[1]
			m.w.startAll()
			synctest.Wait()
			left := member{Number: 2, Incarnation: 1, Known: c.started}
			s := &space{Controller: m.daemon, name: "data", note: &spaceNote{Run: stopped, Slots: c.slots, Members: []member{left}}}
			s.mu.Lock()
			s.notes.Lockspaces["data"] = s.note
			err := errors.Join(s.addPeer(2, 1, m.w.addresses(2)), s.removeMember(left, nil, client.NodeInfo{}))
			s.notes.Peers[2].Failed = true // as a later view would say
			err = errors.Join(err, s.removePeers())
			s.mu.Unlock()
			if kept := s.notes.Peers[2] != nil; err != nil || kept != c.kept {
				t.Errorf("%s: the entry is kept: %v, %v", name, kept, err)
			}
			if err := s.noteProgress(membersDone); err != nil || s.notes.Peers[2] != nil {
				t.Errorf("%s: the entry stays after the start: %v", name, err)
			}
		})
	}
}

func TestKeepsFailed_OnlyForTheEntryOfAFailedNode(t *testing.T) {
	for entry, want := range map[*peer]bool{nil: false, {}: false, {Failed: true}: true} {
		c := &Controller{notes: &notes{}}
		c.notes.Peers = map[int]*peer{2: entry}
		c.notes.Lockspaces = map[string]*spaceNote{"data": {Kept: []member{{Number: 2}}}}
		if got := c.keepsFailed(); got != want {
			t.Errorf("with the entry %+v: %v", entry, got)
		}
	}
}
