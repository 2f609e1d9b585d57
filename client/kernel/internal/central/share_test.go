//go:build e2e

package central

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

var (
	smallFiles = tree{files: 340, step: 3}
	largeFiles = tree{files: 100, step: ranges.RangeInodes + 3}
)

// wantCost uses all files of a tree, and checks the log entries for each.
func (m *mount) wantCost(c *gulmtest.Cluster, what string, x tree, mode client.Mode, most float64) {
	m.t.Helper()
	before := statusOf(m.t, c).GetCommitIndex()
	m.useAll(x, mode)
	time.Sleep(time.Second)
	got := float64(statusOf(m.t, c).GetCommitIndex()-before) / float64(x.files)
	if m.t.Logf("%s: %.3f log entries a file", what, got); got > most {
		m.t.Errorf("%s: want at most %v", what, most)
	}
}

func TestSharing_CostOfReaders(t *testing.T) {
	runMounted(t, gulmtest.ClusterOptions{}, func(_ *testing.T, c *gulmtest.Cluster, m []*mount) {
		m[0].wantCost(c, "create", smallFiles, client.EX, 0.06)
		m[1].wantCost(c, "second reader", smallFiles, client.PR, 0.1)
		m[2].wantCost(c, "third reader", smallFiles, client.PR, 0.1)
		m[1].leave(smallFiles)
		m[2].leave(smallFiles)
		m[0].wantCost(c, "owner afterwards", smallFiles, client.EX, 0.2)
		m[0].mayInvalidate = m[0].isOCFS2
		m[0].k.withoutDaemon(func() {})
		m[1].wantCost(c, "reader after a restart", smallFiles, client.PR, 0.1)
		m[0].wantCost(c, "owner beside a reader", smallFiles, client.EX, 1.2)
	})
}

// A reader that also writes some files, as git status does, has all locks of their ranges reported.
func TestSharing_CostAfterAWrite(t *testing.T) {
	runMounted(t, gulmtest.ClusterOptions{}, func(_ *testing.T, c *gulmtest.Cluster, m []*mount) {
		m[0].useAll(smallFiles, client.EX)
		m[1].useAll(smallFiles, client.PR)
		m[1].useAll(tree{files: 6, step: 3}, client.EX)
		m[1].use(600, client.EX)
		m[2].wantCost(c, "third reader", smallFiles, client.PR, 0.1)
		m[1].leave(smallFiles)
		m[2].leave(smallFiles)
		m[0].wantCost(c, "owner afterwards", smallFiles, client.EX, 0.2)
		m[0].k.wantLocal(2 * int(smallFiles.files))
	})
}

func TestSharing_CostOfLargeFiles(t *testing.T) {
	runMounted(t, gulmtest.ClusterOptions{}, func(_ *testing.T, c *gulmtest.Cluster, m []*mount) {
		m[0].wantCost(c, "create", largeFiles, client.EX, 0.5)
		m[1].wantCost(c, "stat elsewhere", largeFiles, client.PR, 0.5)
		m[1].leave(largeFiles)
		m[0].wantCost(c, "owner afterwards", largeFiles, client.EX, 0.5)
		m[1].use((groupRanges-1)*ranges.RangeInodes, client.EX)
		time.Sleep(time.Second)
		m[0].k.wantDelegations(int(largeFiles.files))
	})
}

func (k *kernel) wantDelegations(want int) {
	k.t.Helper()
	k.inSpace(func(s *Space) {
		if len(s.delegations) != want {
			k.t.Errorf("member %d has %d delegations, want %d", k.node, len(s.delegations), want)
		}
	})
}

func TestSharing_UnusedDelegationsAreBounded(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		for i := range uint64(3 * (maxGroups + 2)) {
			a.hold(nameOfInode(1, (i/3*groupRanges+i%3)*ranges.RangeInodes))
		}
		time.Sleep(time.Second)
		a.wantDelegations(maxGroups*groupRanges + 2*3)
	})
}

func TestSharing_ContendedRangePrefetchesNothing(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		for range 4 {
			for range pauseLength + 1 {
				a.hold(nameOfInode(1, 1)).release()
				time.Sleep(time.Second)
			}
			a.wantDelegations(1)
			b.hold(nameOfInode(1, 2)).release()
			time.Sleep(time.Second)
		}
	})
}

// An inode that stays in EX, or has a value block, goes to the servers with all its locks. The others stay local, and exclude writers.
func TestSharing_ReportsOnlyWrittenInodes(t *testing.T) {
	runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		busy, written, plain := makeInode(a, 1), makeInode(a, 2), makeInode(a, 3)
		program := a.lockFor(7, fmt.Sprintf("M000000%016x00000000", 4), client.EX, flagValue)
		program.want(granted, client.EX)
		first := b.lock(plain[0].name, client.PR, 0)
		if wanted := <-plain[1].wanted; wanted != client.PR {
			t.Errorf("%v is wanted", wanted)
		}
		plain[1].change(client.PR, flagValue)
		written[1].write("new", client.PR)
		program.write("copy", client.PR)
		first.want(granted, client.PR)
		if a.wantLocal(2); len(program.wanted) > 0 {
			t.Error("a program has got a callback without a conflict")
		}
		for name, want := range map[string]string{written[1].name: "new", program.name: "copy", plain[1].name: ""} {
			l := b.lock(name, client.PR, flagValue)
			l.want(granted, client.PR)
			l.wantValue(want)
		}
		b.lock(busy[1].name, client.PR, flagNoQueue).want(notGranted, none)
		b.lock(busy[0].name, client.EX, flagNoQueue).want(notGranted, none)
		a.wantLocal(2)
		plain[1].convert(client.EX, flagNoQueue)
		plain[1].want(notGranted, client.PR)
	})
}

// A file system holds a few locks until its unmount, such as that of its journal. They must not cost a reader the whole limit.
func TestSharing_WaitsInProportionToTheLocks(t *testing.T) {
	for locks, want := range map[uint64]time.Duration{2: 20 * time.Millisecond, 15: 150 * time.Millisecond, 100: yieldLimit} {
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			for inode := range locks {
				a.hold(nameOfInode(1, inode))
			}
			began := time.Now()
			b.holdIn(nameOfInode(1, locks), client.PR)
			if got := time.Since(began); got < want || got > want+100*time.Millisecond {
				t.Errorf("a reader waits %v for %d locks that stay in EX, want about %v", got, locks, want)
			}
		})
	}
}

// While its conversion to PR is under way, the holder grants no write.
func TestSharing_NoWriteDuringTheConversion(t *testing.T) {
	runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x := a.hold(nameOfInode(1, 1))
		x.change(client.PR, 0)
		c.Net.SetDelay("n1", c.Master(), 200*time.Millisecond, 0)
		y := b.lock(x.name, client.PR, 0)
		a.awaitPhase(rangestate.Settling)
		x.convert(client.EX, 0)
		y.want(granted, client.PR)
		x.wantNoResult()
		y.release()
		x.want(granted, client.EX)
	})
}

func TestSharing_WaitsForItsReports(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		a.hold(nameOfInode(1, 1))
		done := make(chan func(error), 1)
		a.inSpace(func(s *Space) { s.locks = heldReports{s.locks, done} })
		y := b.lock(nameOfInode(1, 2), client.PR, 0)
		y.wantNoResult()
		(<-done)(nil)
		y.want(granted, client.PR)
	})
}

// awaitPhase waits until the delegation of the first range is in a phase.
func (k *kernel) awaitPhase(want rangestate.Phase) {
	k.t.Helper()
	for range 1000 {
		is := false
		if k.inSpace(func(s *Space) { is = s.delegations[0] != nil && s.delegations[0].state.Phase() == want }); is {
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
	k.t.Errorf("member %d does not reach phase %v", k.node, want)
}

// eachInterruption calls f with a function that ends the master of n1 in a phase, before or after the servers have got its requests.
func eachInterruption(t *testing.T, phases []rangestate.Phase, f func(a, b *kernel, interrupt func(begin func()))) {
	for _, p := range phases {
		for _, how := range []string{"restart", "reset"} {
			for _, after := range []time.Duration{0, 150 * time.Millisecond} {
				t.Run(fmt.Sprint(how, " in phase ", p, " after ", after), func(t *testing.T) {
					runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
						delay := func(d time.Duration) {
							c.Net.SetDelay("n1", c.Master(), d, 0)
							c.Net.SetDelay(c.Master(), "n1", d, 0)
						}
						f(a, b, func(begin func()) {
							delay(100 * time.Millisecond)
							begin()
							a.awaitPhase(p)
							time.Sleep(after)
							a.awaitPhase(p)
							outages[how](a, func() { delay(0) })
						})
					})
				})
			}
		}
	}
}

func TestSharing_Interrupted(t *testing.T) {
	eachInterruption(t, []rangestate.Phase{rangestate.Yielding, rangestate.Reporting, rangestate.Settling}, func(a, b *kernel, interrupt func(func())) {
		busy, written, read := makeInode(a, 1)[1], makeInode(a, 2)[1], a.holdIn(nameOfInode(1, 3), client.PR)
		written.write("new", client.PR)
		for inode := range uint64(yieldLimit / yieldPerLock) { // so that the yield lasts until the interruption
			a.hold(nameOfInode(1, 10+inode))
		}
		var y *lkb
		interrupt(func() { y = b.lock(written.name, client.PR, flagValue) })
		y.want(granted, client.PR)
		y.wantValue("new")
		b.lock(busy.name, client.PR, flagNoQueue).want(notGranted, none)
		b.lock(read.name, client.EX, flagNoQueue).want(notGranted, none)
		busy.release()
		b.hold(busy.name)
	})
}

// excludedInodes leaves a with a delegation, and with two inodes at the servers: one in PR with the value "old", and one in EX.
func excludedInodes(a, b *kernel) (read, held *lkb) {
	read, held = makeInode(a, 1)[1], a.hold(fmt.Sprintf("M000000%016x00000000", 2))
	a.holdIn(nameOfInode(0, 2), client.PR)
	read.write("old", client.PR)
	b.hold(nameOfInode(1, 3)).release()
	time.Sleep(time.Second) // requests count for the pause only when the return has been answered
	for range pauseLength + 1 {
		a.hold(nameOfInode(1, 4)).release()
		time.Sleep(time.Second)
	}
	a.wantLocal(0)
	return read, held
}

func TestTakeBack_KeepsModesAndValues(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		read, held := excludedInodes(a, b)
		read.change(client.EX, flagValue)
		read.wantValue("old")
		a.wantLocal(4)
		a.withoutDaemon(func() {})
		a.wantLocal(4)
		b.lock(held.name, client.PR, flagNoQueue).want(notGranted, none)
		held.release()
		b.hold(held.name)
	})
}

// A reader that comes regularly, such as a backup, must not leave the owner's busy files with the servers for longer each time.
func TestTakeBack_AfterEachReader(t *testing.T) {
	runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		var files []*lkb
		for inode := range uint64(50) {
			files = append(files, a.hold(nameOfInode(1, inode)))
		}
		for round := range 5 {
			b.holdIn(nameOfInode(1, 100), client.PR).release()
			b.inSpace((*Space).shed)
			time.Sleep(5 * time.Second)
			a.wantLocal(0)
			before := statusOf(t, c).GetCommitIndex()
			for _, x := range files {
				x.change(client.PR, 0)
				x.change(client.EX, 0)
			}
			t.Logf("round %d: %d log entries", round, statusOf(t, c).GetCommitIndex()-before)
			a.wantLocal(len(files))
		}
	})
}

func TestTakeBack_ReusedInodeRecallsNothing(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		old := makeInode(a, 9)
		excludedInodes(a, b)
		old[0].release()
		old[1].release()
		makeInode(a, 9)
		a.wantLocal(6)
	})
}

// The offer has an old value block of a lock that was weakened meanwhile. Its whole inode stays with the servers.
func TestTakeBack_LeavesChangedInodes(t *testing.T) {
	runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		read, held := excludedInodes(a, b)
		c.Net.SetDelay("n1", c.Master(), 100*time.Millisecond, 0)
		read.convert(client.EX, 0)
		a.awaitPhase(rangestate.Offering)
		held.write("new", client.NL)
		read.want(granted, client.EX)
		held.change(client.PR, flagValue)
		held.wantValue("new")
		b.lock(nameOfInode(0, 2), client.EX, flagNoQueue).want(notGranted, none)
		a.wantLocal(2)
	})
}

// The buffer of a lock in NL has its own last write. After a restart, that must not replace the later one of another node.
func TestTakeBack_RestartRevivesNoOldValue(t *testing.T) {
	for name, pid := range map[string]uint32{nameOfInode(1, 5): 0, nameOfInode(1, 6): 7, fmt.Sprintf("M000000%016x00000000", 7): 0} {
		runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			x := a.lockFor(pid, name, client.EX, flagValue)
			x.want(granted, client.EX)
			x.write("old", client.NL)
			read, _ := excludedInodes(a, b)
			y := b.hold(name)
			y.write("new", client.NL)
			y.release()
			time.Sleep(time.Second)
			read.change(client.EX, 0)
			a.withoutDaemon(func() {})
			x.change(client.PR, flagValue)
			x.wantValue(map[bool]string{false: "new", true: "?"}[ranges.HasCopy(name)])
		})
	}
}

func TestTakeBack_Interrupted(t *testing.T) {
	eachInterruption(t, []rangestate.Phase{rangestate.Offering, rangestate.Settling}, func(a, b *kernel, interrupt func(func())) {
		read, held := excludedInodes(a, b)
		interrupt(func() { read.convert(client.EX, 0) })
		read.want(granted, client.EX)
		for _, l := range []*lkb{read, held} {
			b.lock(l.name, client.PR, flagNoQueue).want(notGranted, none)
			l.release()
			b.hold(l.name)
		}
	})
}

// A node is fenced if the servers lose the return of its inodes: they would have a weaker mode than its kernel.
func TestTakeBack_LostEntries(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			read, _ := excludedInodes(a, b)
			if !isLost {
				read.change(client.EX, 0)
			}
			c.LoseEntries(func() { read.change(client.EX, 0) })
			if !b.isGrantedWithin("free", 10*time.Minute) {
				t.Error("the doubt does not end")
			}
			if wantFenced(t, c, n1If(isLost)...); b.isGrantedWithin(read.name, 3*time.Second) != isLost {
				t.Errorf("granted to another node: %v", !isLost)
			}
		})
	}
}

// TestSharing_random: three nodes read, write and evict files of a few ranges, alone or at the same time. With every other seed their daemons
// are killed and their connections reset at any time.
func TestSharing_random(t *testing.T) {
	fails := false
	for seed := range gulmtest.Seeds(t, proctest.Size(2, 40)) {
		fails = !fails
		runMounted(t, gulmtest.ClusterOptions{}, func(t *testing.T, _ *gulmtest.Cluster, all []*mount) {
			rnd := seed.Rand("sharing")
			split := func() *rand.Rand { return rand.New(rand.NewPCG(rnd.Uint64(), 0)) }
			all[0].mayInvalidate = fails
			for turn := uint64(0); turn < 40 && !t.Failed(); turn++ {
				var fault sync.WaitGroup
				if k, own := all[rnd.IntN(3)].k, split(); fails && turn%3 == 2 {
					fault.Go(func() {
						time.Sleep(time.Duration(own.IntN(12_000)) * time.Microsecond)
						outages[[]string{"lost in a restart", "lost in a reset"}[own.IntN(2)]](k, func() {})
					})
				}
				own := []*rand.Rand{split(), split(), split()}
				together(all, func(i int, m *mount) { m.work(turn/8*ranges.RangeInodes, own[i]) })
				fault.Wait()
			}
		})
	}
}

// work does one thing with some of the inodes from first on, or nothing.
func (m *mount) work(first uint64, rnd *rand.Rand) {
	const inodes = 16
	what, from := rnd.IntN(8), rnd.Uint64N(inodes)
	time.Sleep(time.Duration(rnd.IntN(8)) * time.Millisecond)
	for i := range []uint64{1, 6, inodes}[rnd.IntN(3)] {
		switch inode := first + (from+i)%inodes; what {
		case 0, 1:
			m.use(inode, client.PR)
		case 2, 3:
			if m.use(inode, client.EX); rnd.IntN(6) == 0 {
				_, content := m.names(inode)
				m.acquire(content, client.EX, true)
			}
		case 4, 5:
			m.evict(inode)
		}
		time.Sleep(time.Duration(rnd.IntN(2)) * time.Millisecond)
	}
}

// A range without local locks is no sign of large files, so its readers do not wait for the kernel to weaken a neighbor's locks.
func TestSharing_OnlySparseRangeTakesNeighbors(t *testing.T) {
	for _, isEmpty := range []bool{false, true} {
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			neighbor, x := makeInode(a, ranges.RangeInodes), a.hold(nameOfInode(1, 1))
			if x.change(client.PR, 0); isEmpty {
				x.release()
			}
			b.lock(x.name, client.PR, 0).want(granted, client.PR)
			if asked := len(neighbor[1].wanted) > 0; asked == isEmpty {
				t.Errorf("empty range: %v, callback for the neighbor: %v", isEmpty, asked)
			}
		})
	}
}

// Two nodes read an inode under shared delegations. Neither may write it until the other has released its lock.
func TestSharing_WriteWaitsForLocalReader(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, y := a.holdIn(nameOfInode(1, 1), client.PR), b.holdIn(nameOfInode(1, 1), client.PR)
		a.wantLocal(1)
		b.wantLocal(1)
		x.convert(client.EX, 0)
		x.wantNoResult()
		y.release()
		x.want(granted, client.EX)
	})
}
