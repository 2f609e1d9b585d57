package dlm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
)

// mounted returns a world of five nodes, of which some have two lockspaces.
func mounted(t *testing.T, members ...int) *world {
	t.Helper()
	w := newWorld(t, 5)
	w.startAll()
	for _, n := range members {
		w.machines[n].mount("a")
		w.machines[n].mount("b")
	}
	time.Sleep(2 * time.Second)
	return w
}

func (m *testMachine) restartDaemon() {
	m.daemon.Close()
	m.start()
}

// checkFenced waits for all that follows from a broken path, and compares the fenced nodes.
func (w *world) checkFenced(f *fencing, want ...int) {
	w.t.Helper()
	time.Sleep(5 * expiry)
	if got := f.end(); !slices.Equal(got, want) {
		w.t.Fatalf("nodes %v were fenced, want %v", got, want)
	}
}

// checkReplayed reports a kernel that has not told its file system of exactly these failures.
func (m *testMachine) checkReplayed(name string, want ...int) {
	m.w.t.Helper()
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if got := slices.Sorted(slices.Values(m.spaces[name].failed)); !slices.Equal(got, want) {
		m.w.t.Errorf("node %d replays the journals of %v in %s, want %v", m.number, got, name, want)
	}
}

// TestPaths_ChangeOfMembers: the path between nodes 1 and 3 is broken, and the members change. Only node 3 is fenced, also if all
// daemons but one at an end of the path are of the former release.
func TestPaths_ChangeOfMembers(t *testing.T) {
	for what, c := range map[string]struct {
		change            func(w *world)
		members, replayed []int
	}{
		"mount":   {func(w *world) { go w.machines[5].ask("a", "online") }, []int{1, 2, 4, 5}, []int{3}},
		"unmount": {func(w *world) { w.machines[4].umount("a") }, []int{1, 2}, []int{3}},
		"crash":   {func(w *world) { w.machines[4].crash() }, []int{1, 2}, []int{3, 4}},
		"unmount, restarts and crash": {func(w *world) {
			w.machines[4].umount("a")
			for n := 1; n <= 3; n++ {
				time.Sleep(time.Second)
				w.machines[n].restartDaemon()
			}
			w.machines[2].crash()
		}, []int{1}, []int{2, 3}},
	} {
		for _, old := range [][]int{nil, {1, 2, 4, 5}, {2, 3, 4, 5}} {
			t.Run(fmt.Sprint(what, old), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := mounted(t, 1, 2, 3, 4)
					for _, n := range old {
						w.machines[n].change(func() { w.machines[n].oldDaemon = true })
					}
					f := w.startFencing()
					w.setPath(1, 3, true)
					c.change(w)
					w.checkFenced(f, 3)
					w.checkMembers("a", c.members...)
					w.machines[1].checkReplayed("a", c.replayed...)
				})
			})
		}
	}
}

// TestPaths_Repaired: the view starts when the path is back, and the status shows the wait until then.
func TestPaths_Repaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3)
		w.setPath(1, 3, true)
		w.machines[2].umount("a")
		w.machines[1].checkWaits(string(machine.WaitKernelLockspace) + " dlm:a")
		w.setPath(1, 3, false)
		w.checkMembers("a", 1, 3)
		w.machines[1].checkWaits()
		w.machines[1].checkSilent()
	})
}

// TestPaths_SecondLockspace: that a node has answered in one lockspace does not let it into another one after the path broke.
func TestPaths_SecondLockspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3)
		w.machines[1].umount("b")
		w.setPath(1, 3, true)
		w.machines[1].mount("b")
		w.checkMembers("b", 2, 3)
		if names := w.machines[1].daemon.Lockspaces(); !slices.Equal(names, []string{"a"}) {
			t.Errorf("node 1 has %v", names)
		}
	})
}

// TestPaths_WithoutPings: where no ping passes, the checks of the port alone decide.
func TestPaths_WithoutPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.startAll()
		for n := 1; n <= 3; n++ {
			w.machines[n].block(1, 2, 3)
			w.machines[n].mount("a")
		}
		f := w.startFencing()
		w.setPath(1, 3, true)
		w.machines[2].umount("a")
		w.checkFenced(f, 3)
		w.checkMembers("a", 1)
	})
}

// TestPaths_BreaksLateWithoutPings: the path breaks when the slots are assigned, so the recovery never ends and no further view begins.
func TestPaths_BreaksLateWithoutPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4)
		w.startAll()
		for n := 1; n <= 4; n++ {
			w.machines[n].block(1, 2, 3, 4)
			w.machines[n].mount("a")
		}
		time.Sleep(2 * time.Second)
		f, m := w.startFencing(), w.machines[3]
		go func() {
			for assigned := false; !assigned; time.Sleep(100 * time.Microsecond) {
				m.change(func() { assigned = len(m.spaces["a"].list) == 3 && m.spaces["a"].status&4 != 0 })
			}
			w.setPath(1, 3, true)
		}()
		w.machines[4].umount("a")
		w.checkFenced(f, 3)
		w.checkMembers("a", 1, 2)
	})
}

// TestPaths_SlowMember: the path breaks after its ends have confirmed the list, while another member has not.
func TestPaths_SlowMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3, 4)
		f, slow := w.startFencing(), w.machines[2]
		slow.change(func() { slow.pings.cut = 1 }) // only its own checks fail
		w.machines[4].umount("a")
		time.Sleep(time.Second)
		slow.daemon.Close()
		slow.change(func() {
			if g := w.groups[names.KernelLockspace("a")]; g.view.Phase != machine.ViewListing || !g.confirmed[1] || !g.confirmed[3] {
				t.Errorf("view %+v, confirmed by %v", g.view, g.confirmed)
			}
			slow.pings.cut = 0
		})
		w.setPath(1, 3, true)
		time.Sleep(pingPeriod + portTimeout + time.Second)
		slow.start()
		w.checkFenced(f, 3)
		w.checkMembers("a", 1, 2)
	})
}

// breakAtStart breaks the path between nodes 1 and 3 when all have checked it.
func (w *world) breakAtStart() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.onStart = func() { w.broken[[2]int{1, 3}], w.onStart = true, nil }
}

// TestPaths_BreaksAfterCheck: the ends of the path never get as far as to forget the slots, so one replays the other's journal. A
// third member does forget them. If it has used the file system, no node is fenced.
func TestPaths_BreaksAfterCheck(t *testing.T) {
	t.Run("new third member", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := mounted(t, 1, 3)
			f := w.startFencing()
			w.breakAtStart()
			w.machines[2].ask("a", "online")
			w.machines[1].restartDaemon()
			w.checkFenced(f, 3)
			w.checkMembers("a", 1, 2)
			w.machines[1].checkReplayed("a", 3)
		})
	})
	t.Run("old third member", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := mounted(t, 1, 2, 3, 4, 5)
			f := w.startFencing()
			w.breakAtStart()
			w.machines[4].umount("a")
			time.Sleep(2 * expiry)
			w.machines[2].restartDaemon()
			w.machines[5].umount("a")
			w.checkFenced(f)
			w.setPath(1, 3, false)
			w.checkMembers("a", 1, 2, 3)
		})
	})
}

// TestSlots_FailureInAssignment: a node that has forgotten the slots cannot have the journal of a failed member replayed. It never
// starts again, and asks for its own fence. One that still knows them goes on.
func TestSlots_FailureInAssignment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3, 4)
		f := w.startFencing()
		w.breakAtStart()
		w.machines[4].umount("a")
		time.Sleep(time.Second)
		w.machines[3].crash()
		w.checkFenced(f, 2)
		w.checkMembers("a", 1)
		w.machines[1].checkReplayed("a", 2, 3)
	})
}

func TestSlots_RequestForTheFenceOutlastsTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2, 3, 4)
		w.breakAtStart()
		w.machines[4].umount("a")
		time.Sleep(time.Second)
		w.machines[3].crash()
		time.Sleep(expiry)
		for n, want := range map[int]time.Duration{1: 0, 2: 2 * expiry} {
			m := w.machines[n]
			m.daemon.Close()
			if left, err := readNotes(m.daemon.RunDir); err != nil || left.FailsAfter != want {
				t.Errorf("node %d must be silent for %v, want %v: %v", n, left.FailsAfter, want, err)
			}
			m.start()
			asked, got := m.daemon.FailsAfter()
			if err := m.daemon.Err(); got != want || (err != nil) != (want != 0) || (asked == m.Session()) != (want != 0) {
				t.Errorf("the next daemon of node %d has %v for session %d, and %v", n, got, asked, err)
			}
		}
	})
}

// TestSlotsInLog has the lines of Linux 6.1 and 6.12.
func TestSlotsInLog(t *testing.T) {
	const (
		begun    = "dlm: data: dlm_recover 3"
		asked    = "dlm: data: dlm_recover_members 3 nodes"
		aborted  = "dlm: data: dlm_recover_members error -4"
		waiting  = "dlm: data: dlm_recover_members_wait error -4"
		assigned = "dlm: data: generation 4 slots 3 1:1 2:3 3:2"
	)
	for what, c := range map[string]struct {
		lines        []string
		before, want bool
	}{
		"asking":                {[]string{begun}, true, true},
		"stopped while asking":  {[]string{begun, asked, aborted}, true, true},
		"the same, not known":   {[]string{begun, asked, aborted}, false, false},
		"assigning":             {[]string{assigned, begun, asked}, true, false},
		"stopped there":         {[]string{waiting}, true, false},
		"and started again":     {[]string{asked, waiting, begun, asked, aborted}, true, false},
		"assigned":              {[]string{begun, asked, assigned}, false, true},
		"assigned, then asking": {[]string{asked, assigned, begun, asked, aborted}, false, true},
		"another lockspace":     {[]string{begun, asked, "dlm: data2: generation 4 slots 1 1:1"}, true, false},
		"a longer name":         {[]string{begun, asked, "dlm: data: generation 4 slots: dlm_recover 3"}, true, false},
		"overwritten":           {[]string{"dlm: connecting to 3"}, true, false},
	} {
		if got := slotsInLog(c.lines, "data", c.before); got != c.want {
			t.Errorf("%s: %v, want %v", what, got, c.want)
		}
	}
}

// TestController_randomPath breaks one path at a random time, while nodes mount and unmount, daemons are killed, and one node may
// crash. The path costs at most one node.
func TestController_randomPath(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		t.Helper()
		random := rand.New(rand.NewPCG(seed, 0))
		w := mounted(t, 1, 2, 3, 4)
		f, nodes := w.startFencing(), random.Perm(5)
		var actors sync.WaitGroup
		for n := 1; n <= 5; n++ {
			actors.Go(func() { w.machines[n].useAtRandom(rand.New(rand.NewPCG(seed, uint64(n)))) })
		}
		forgetful := 0
		if crashed, after := w.machines[1+random.IntN(5)], randomTime(random); random.IntN(2) == 0 {
			actors.Go(func() {
				time.Sleep(after)
				forgetful = crashed.crashCounting()
			})
		}
		if time.Sleep(randomTime(random) / 2); random.IntN(4) == 0 {
			w.mu.Lock()
			w.onStart = func() { w.broken[[2]int{min(nodes[0], nodes[1]) + 1, max(nodes[0], nodes[1]) + 1}] = true }
			w.mu.Unlock()
		} else {
			w.setPath(nodes[0]+1, nodes[1]+1, true)
		}
		time.Sleep(5 * expiry)
		w.mu.Lock()
		w.onStart = nil
		clear(w.broken)
		w.mu.Unlock()
		actors.Wait()
		time.Sleep(2 * expiry)
		f.end()
		if len(f.cutOff) > 1 || len(f.followed) > 0 && forgetful == 0 {
			t.Errorf("nodes %v were fenced for the path, and %v followed", f.cutOff, f.followed)
		}
		w.checkMembers("a", w.users("a")...)
		w.checkMembers("b", w.users("b")...)
	})
}

func randomTime(random *rand.Rand) time.Duration {
	return time.Duration(random.Int64N(int64(expiry)))
}

// useAtRandom mounts, unmounts, and kills the daemon.
func (m *testMachine) useAtRandom(random *rand.Rand) {
	for range 3 {
		time.Sleep(randomTime(random) / 2)
		if random.IntN(3) == 0 {
			m.daemon.Close()
			m.startFor(1 + random.Int64N(25))
			time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
			m.restartDaemon()
		}
		if m.isDead() {
			m.daemon.Close()
			return
		}
		name := []string{"a", "b"}[random.IntN(2)]
		if slices.Contains(m.w.users(name), m.number) {
			m.umount(name)
		} else {
			m.mount(name)
		}
	}
}

// crashCounting crashes a node, and returns how many kernels are in slot assignment with it. Only then may
// others have to follow it.
func (m *testMachine) crashCounting() (forgetful int) {
	m.crash()
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	for _, other := range m.w.machines {
		for _, d := range other.spaces {
			if !other.dead && d.used && !d.slots && d.members[m.number] != nil {
				forgetful++
			}
		}
	}
	return forgetful
}

// users returns the running nodes that have a lockspace.
func (w *world) users(name string) (nodes []int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for n := 1; n <= len(w.machines); n++ {
		if m := w.machines[n]; !m.dead && m.spaces[name] != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// TestPeers_NoPingOnLoopback: the members that the daemon plays itself are not watched.
func TestPeers_NoPingOnLoopback(t *testing.T) {
	for dlm, want := range map[machine.KernelDLM]int{machine.DLMOverTCP: 1, machine.DLMOfServers: 0} {
		c := &Controller{notes: &notes{
			Own: own{Number: 2, DLM: dlm}, Peers: map[int]*peer{1: {Addresses: []string{"127.71.0.1"}}},
			Lockspaces: map[string]*spaceNote{"data": {Members: []member{{Number: 1}}}},
		}}
		if got := c.watched(); len(got) != want {
			t.Errorf("%v: pings %v", dlm, got)
		}
	}
}
