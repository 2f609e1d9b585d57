package dlm

import (
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/names"
)

// checkMembers reports a kernel that does not run with these members.
func (w *world) checkMembers(name string, want ...int) {
	w.t.Helper()
	time.Sleep(5 * time.Second)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range want {
		d := w.machines[n].spaces[name]
		if d == nil || !d.running || d.status&recovered == 0 || !slices.Equal(d.list, want) {
			w.t.Errorf("node %d: %s is %+v, want it to run with %v", n, name, d, want)
		}
	}
}

func (w *world) startAll() {
	for _, m := range w.machines {
		m.start()
	}
	w.t.Cleanup(func() {
		for _, m := range w.machines {
			m.daemon.Close()
		}
		time.Sleep(time.Second) // the kernels end their recoveries
	})
}

func TestController_StaysStoppedUntilTheFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := mounted(t, 1, 2)
		w.checkMembers("a", 1, 2)
		starts := 0
		w.mu.Lock()
		w.onStart = func() { starts++ }
		w.mu.Unlock()
		w.machines[2].crash()
		time.Sleep(w.fenceTime - time.Millisecond)
		w.mu.Lock()
		if running := w.machines[1].spaces["a"].running; running || starts > 0 {
			t.Errorf("before the fence: running = %v, started %d times", running, starts)
		}
		w.mu.Unlock()
		w.checkMembers("a", 1)
	})
}

func TestController_MountFailureUnmount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.startAll()
		for n := 1; n <= 3; n++ {
			w.machines[n].mount("data")
		}
		w.checkMembers("data", 1, 2, 3)

		w.machines[2].crash()
		w.checkMembers("data", 1, 3)
		if got := w.machines[1].spaces["data"].failed; !slices.Equal(got, []int{2}) {
			t.Errorf("failures reported to the file system: %v, want node 2", got)
		}

		w.machines[3].umount("data")
		w.checkMembers("data", 1)
		if got := w.machines[1].spaces["data"].failed; !slices.Equal(got, []int{2}) {
			t.Errorf("a clean leave was reported as a failure: %v", got)
		}

		w.boot(2).start()
		w.machines[2].mount("data")
		w.machines[3].mount("data")
		w.checkMembers("data", 1, 2, 3)
		for _, m := range w.machines {
			m.umount("data")
			if names := m.daemon.Lockspaces(); len(names) > 0 {
				t.Errorf("node %d still has %v", m.number, names)
			}
		}
	})
}

// TestController_journalIsKnownLate: GFS2 learns its journal some time after the recovery. Until then jid is 0 on all nodes.
func TestController_journalIsKnownLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m := w.machines[1]
		dir := gfs2 + "/c:data"
		m.dirs[gfs2], m.dirs[dir], m.dirs[dir+"/lock_module"] = true, true, true
		m.files[dir+"/lock_module/jid"], m.files[dir+"/fsname"] = "0", "c:data"
		w.startAll()
		m.mount("data")
		w.checkJournal("data", machine.NoJournal)

		w.mu.Lock()
		m.files[dir+"/lock_module/jid"], m.files[dir+"/fsname"] = "2", "c:data.2"
		w.mu.Unlock()
		w.checkJournal("data", 2)
	})
}

func (w *world) checkJournal(name string, want int) {
	w.t.Helper()
	time.Sleep(5 * time.Second)
	w.mu.Lock()
	defer w.mu.Unlock()
	if v := w.groups[names.KernelLockspace(name)].view; v.Phase != machine.ViewReady || v.Members[0].Journal != want {
		w.t.Errorf("view %+v, want it ready with journal %d", v, want)
	}
}

// TestController_withdrawalIsSeenLate: the uevent of a GFS2 that has withdrawn came while no daemon ran.
func TestController_withdrawalIsSeenLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		m := w.machines[1]
		for _, name := range []string{"good", "bad"} {
			dir := gfs2 + "/c:" + name
			m.dirs[gfs2], m.dirs[dir], m.dirs[dir+"/lock_module"] = true, true, true
			m.files[dir+"/withdraw"] = "0"
		}
		m.files[gfs2+"/c:bad/withdraw"] = "1"
		w.startAll()
		synctest.Wait()
		if got := m.files[gfs2+"/c:bad/lock_module/withdraw"]; got != "1" {
			t.Errorf("withdrawal is acknowledged with %q, want 1: the file system waits for it", got)
		}
		if got, ok := m.files[gfs2+"/c:good/lock_module/withdraw"]; ok {
			t.Errorf("a file system that works got %q", got)
		}
	})
}

var runs = flag.Int("runs", 5, "how many random runs")

// eachSeed makes the random runs, until one fails.
func eachSeed(t *testing.T, run func(t *testing.T, seed uint64)) {
	t.Helper()
	for i := range *runs {
		seed := proctest.FirstSeed(t, 1) + uint64(i)
		ok := t.Run("", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { run(t, seed) })
		})
		if !ok {
			t.Fatalf("seed %d", seed)
		}
	}
}

// TestController_random mounts, unmounts and crashes on all nodes at once, and kills their daemons.
func TestController_random(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) { newWorld(t, 4).runRandom(seed) })
}

func (w *world) runRandom(seed uint64) {
	w.level2 = seed%2 == 0
	w.startAll()
	var nodes sync.WaitGroup
	for n := 1; n <= 4; n++ {
		random := rand.New(rand.NewPCG(seed, uint64(n)))
		nodes.Go(func() { w.play(n, random) })
	}
	nodes.Wait()
	w.settle()

	var all []int
	for n := 1; n <= 4; n++ {
		all = append(all, n)
		for _, name := range []string{"a", "b"} {
			if w.machines[n].spaces[name] == nil {
				w.machines[n].mount(name)
			}
		}
	}
	w.settle()
	w.checkMembers("a", all...)
	w.checkMembers("b", all...)
}

// play does what happens to one node.
func (w *world) play(n int, random *rand.Rand) {
	m := w.machines[n]
	for range 20 {
		time.Sleep(time.Duration(1+random.IntN(60)) * time.Millisecond)
		if m.isDead() || m.daemon.Err() != nil || random.IntN(12) == 0 {
			if !m.isDead() {
				m.crash()
			}
			time.Sleep(w.fenceTime + time.Duration(random.IntN(100))*time.Millisecond)
			m = w.boot(n)
			m.start()
		}
		if random.IntN(3) == 0 {
			m.daemon.Close()
			m.startFor(1 + random.Int64N(25))
			time.Sleep(time.Duration(random.IntN(30)) * time.Millisecond)
			m.daemon.Close()
			m.start()
		}
		name := []string{"a", "b"}[random.IntN(2)]
		w.mu.Lock()
		d := m.spaces[name]
		idle := d == nil || d.asked == "" && d.used // a mount waits for its first recovery
		w.mu.Unlock()
		switch {
		case !idle:
		case d == nil:
			go m.ask(name, "online")
		default:
			go m.umount(name)
		}
	}
}

// settle waits until nothing changes, and replaces machines that have to be fenced.
func (w *world) settle() {
	for range 10 {
		time.Sleep(10 * time.Second)
		for n := 1; n <= 4; n++ {
			if m := w.machines[n]; !m.isDead() && m.daemon.Err() != nil {
				m.crash()
				time.Sleep(2 * w.fenceTime)
				w.boot(n).start()
			}
		}
	}
}
