//go:build e2e

package central

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// nameOfInode returns GFS2's name for an open inode (kind 0), or for its content (1).
func nameOfInode(kind int, inode uint64) string {
	return fmt.Sprintf("%8x%16x", []int{5, 2}[kind], inode)
}

// makeInode locks an inode as GFS2 does when it makes one.
func makeInode(k *kernel, inode uint64) [2]*lkb {
	open := k.holdIn(nameOfInode(0, inode), client.PR)
	own := k.lock(nameOfInode(1, inode), client.EX, flagValue)
	own.want(granted, client.EX)
	return [2]*lkb{open, own}
}

func statusOf(t *testing.T, c *gulmtest.Cluster) *gulmv1.StatusReply {
	status, err := c.Status(c.AwaitMaster(time.Minute))
	if err != nil {
		t.Error(err)
	}
	return status
}

// local returns the number of local locks.
func (k *kernel) local() int {
	return len(k.space.master.LocalLocks(spaceID, func(string) bool { return true }))
}

func (k *kernel) wantLocal(want int) {
	k.t.Helper()
	if got := k.local(); got != want {
		k.t.Errorf("member %d has %d local locks, want %d", k.node, got, want)
	}
}

// write writes the value block of a lock in EX.
func (l *lkb) write(text string, then client.Mode) {
	l.fill(text)
	l.convert(then, flagValue)
	l.want(granted, then)
}

// wantValue checks what the newest grant has read; "?" stands for an invalid block.
func (l *lkb) wantValue(want string) {
	l.t.Helper()
	got := string(bytes.TrimRight(l.value, "\x00 "))
	if l.status&uint32(client.ValueNotValid) != 0 {
		got = "?"
	}
	if got != want {
		l.t.Errorf("member %d, %q: value %q, want %q", l.node, l.name, got, want)
	}
}

// TestDelegation_NoCommits: inodes at any distance cost a few commits for each range, and another kernel notices nothing of that.
func TestDelegation_NoCommits(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		slowCommits(c)
		began, inode := time.Now(), uint64(0x1000)
		var all [][2]*lkb
		for i := range uint64(200) {
			inode += 1 + i%9
			all = append(all, makeInode(a, inode))
		}
		a.wantLocal(400)
		for _, locks := range all[:100] {
			locks[0].release()
			locks[1].release()
		}
		if took := time.Since(began); took > 10*commit {
			t.Errorf("200 inodes took %v, a commit takes %v", took, commit)
		}

		b.lock(all[0][1].name, client.EX, flagNoQueue).want(granted, client.EX)
		b.lock(nameOfInode(1, inode+1), client.EX, flagNoQueue).want(granted, client.EX)
		b.lock(all[199][0].name, client.PR, flagNoQueue).want(granted, client.PR)
		for _, l := range []*lkb{all[100][0], all[199][1]} {
			if b.lock(l.name, client.EX, flagNoQueue).want(notGranted, none); len(l.wanted) > 0 {
				t.Errorf("%q: a try has caused a callback", l.name)
			}
		}
		a.wantLocal(0)
	})
}

// TestDelegation_Recall: a holder is asked to give way, and passes its value block on.
func TestDelegation_Recall(t *testing.T) {
	runOn(t, gulmtest.ClusterOptions{}, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x, idle := makeInode(a, 1)[1], makeInode(a, 2)[1]
		idle.write("idle", client.NL)
		y := b.lock(x.name, client.PR, flagValue)
		if y.wantNoResult(); <-x.wanted != client.PR {
			t.Error("PR is not wanted")
		}
		x.write("new", client.PR)
		y.want(granted, client.PR)
		y.wantValue("new")

		z := a.lock(idle.name, client.PR, flagValue)
		z.want(granted, client.PR)
		z.wantValue("idle")
	})
}

// TestDelegation_Shared: readers need no commits side by side. No other mode is granted beside them, also not as the alternative.
func TestDelegation_Shared(t *testing.T) {
	for _, mode := range []client.Mode{client.CW, client.PW, client.EX} {
		run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			name := nameOfInode(1, 1)
			x, y := a.holdIn(name, client.PR), b.holdIn(name, client.PR)
			a.wantLocal(1)
			b.wantLocal(1)
			x.convert(mode, flagNoQueue)
			x.want(notGranted, client.PR)
			a.lock(name, mode, flagNoQueue|uint32(client.OrDeferred)).want(notGranted, none)
			y.release()
			x.convert(mode, flagNoQueue)
			x.want(granted, mode)
		})
	}
}

// TestDelegation_TryWaits: a try waits for a daemon that is away, and can be canceled. The next process answers the recall.
func TestDelegation_TryWaits(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		held := makeInode(a, 1)[1]
		held.write("kept", client.PR)
		var free, taken *lkb
		a.withoutDaemon(func() {
			free, taken = b.lock(nameOfInode(1, 2), client.EX, flagNoQueue), b.lock(held.name, client.EX, flagNoQueue)
			given := b.lock(nameOfInode(1, 3), client.EX, flagNoQueue)
			free.wantNoResult()
			if n := statusOf(t, c).GetWaiters(); n != 3 {
				t.Errorf("status shows %d waiting requests", n)
			}
			given.cancel()
		})
		free.want(granted, client.EX)
		taken.want(notGranted, none)
		reader := b.lock(held.name, client.PR, flagValue)
		reader.want(granted, client.PR)
		reader.wantValue("kept")
	})
}

// TestDelegation_Restart: locks stay local over restarts of the daemon and recoveries of the kernel, and still exclude others.
func TestDelegation_Restart(t *testing.T) {
	run(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := makeInode(a, 1)[1]
		reader := a.holdIn(nameOfInode(1, ranges.RangeInodes), client.PR)
		for range 2 {
			a.withoutDaemon(func() {})
			a.restart(3)
		}
		makeInode(a, 2)
		a.wantLocal(5)
		x.write("valid", client.NL)
		x.convert(client.PR, flagValue)
		x.want(granted, client.PR)
		x.wantValue("valid")
		for _, l := range []*lkb{x, reader} {
			b.lock(l.name, client.EX, flagNoQueue).want(notGranted, none)
		}
	})
}

// TestDelegation_NumberUsedAgain: a local lock gets the number of one whose unlock never reaches the servers.
func TestDelegation_NumberUsedAgain(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		old := a.holdIn("old", client.NL)
		makeInode(a, 1)
		c.Net.SetDelay("n1", c.Master(), time.Second, 0)
		old.release()
		x := a.lock(nameOfInode(1, 2), client.EX, 0)
		time.Sleep(commit)
		a.withoutDaemon(func() { c.Net.SetDelay("n1", c.Master(), 0, 0) })
		x.want(granted, client.EX)
		b.lock(x.name, client.EX, flagNoQueue).want(notGranted, none)
		b.lock("old", client.EX, flagNoQueue).want(granted, client.EX)
	})
}

// TestDelegation_Failure: nothing in the range of a failed node is granted before its fence, and no value block that it may have written is valid.
func TestDelegation_Failure(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x := makeInode(a, 1)[1]
		x.write("lost", client.EX)
		a.kill()
		a.kill = func() {}
		b.holdIn(nameOfInode(1, ranges.RangeInodes), client.EX)
		y := b.lock(x.name, client.NL, flagValue)
		select {
		case <-y.results:
		case <-time.After(10 * time.Minute):
			t.Error("the delegation is never released")
		}
		wantFenced(t, c, "n1")
		y.wantValue("?")
	})
}

// TestDelegation_LostEntries: a node with local locks is fenced only if the servers have lost its delegation.
func TestDelegation_LostEntries(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			makeInode(a, 1)
			inode := map[bool]uint64{false: 2, true: ranges.RangeInodes}[isLost]
			c.LoseEntries(func() { makeInode(a, inode) })
			if !b.isGrantedWithin("free", 10*time.Minute) {
				t.Error("the doubt does not end")
			}
			wantFenced(t, c, n1If(isLost)...)
			if got := b.isGrantedWithin(nameOfInode(1, inode), 3*time.Second); got != isLost {
				t.Errorf("delegation lost: %v, granted to another node: %v", isLost, got)
			}
		})
	}
}

// TestDelegation_LostTerms: the servers lose a grant of a delegation that they still have, and that no longer excluded an inode.
func TestDelegation_LostTerms(t *testing.T) {
	runThree(t, func(_ *testing.T, c *gulmtest.Cluster, a, b, third *kernel) {
		name := nameOfInode(1, 1)
		others := []*lkb{b.holdIn(name, client.NL), b.holdIn(name, client.NL)}
		time.Sleep(time.Second)
		a.hold(nameOfInode(1, 2)).release()
		a.hold(nameOfInode(1, 3)).release()
		c.LoseEntries(func() {
			for _, l := range others {
				l.release()
			}
			time.Sleep(time.Second)
			a.lock(nameOfInode(1, 4), client.EX, 0).result()
			second := a.holdIn(nameOfInode(1, 4), client.NL)
			for _, l := range a.sorted() {
				l.release()
			}
			for range pauseLength {
				a.hold(second.name).release()
			}
			time.Sleep(time.Second)
			a.hold(name)
			a.wantLocal(1)
		})
		third.wantAfterFence(c, name, "n1", "n2")
	})
}

// TestDelegation_LostUnlock: a local lock has a number that the servers have for another one again.
func TestDelegation_LostUnlock(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		makeInode(a, 1)
		old := a.hold("old")
		c.LoseEntries(func() {
			old.release()
			a.hold(nameOfInode(1, 2))
		})
		b.wantAfterFence(c, "old", "n1")
	})
}

// TestDelegation_LostReport: the servers lose entries while the report of a local lock is on its way. The node has seen none of them.
func TestDelegation_LostReport(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		makeInode(a, 1)
		a.hold(nameOfInode(1, 2))
		c.LoseEntries(func() {
			c.Net.SetDelay("n1", c.Master(), time.Hour, 0)
			a.lock(nameOfInode(1, 2), client.NL, 0)
			time.Sleep(time.Millisecond)
			c.Net.SetDelay("n1", c.Master(), 0, 0)
		})
		b.wantAfterFence(c, "free")
		b.lock(nameOfInode(1, 2), client.EX, flagNoQueue).want(notGranted, none)
	})
}

// TestDelegation_NotNoted: a delegation stays while its return cannot be noted, and is returned afterwards.
func TestDelegation_NotNoted(t *testing.T) {
	run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		x := makeInode(a, 1)[1]
		swap := func(with *os.File) (before *os.File) {
			a.space.mu.Lock()
			defer a.space.mu.Unlock()
			before, a.space.present.file = a.space.present.file, with
			return before
		}
		file := swap(nil)
		y := b.lock(x.name, client.EX, flagNoQueue)
		y.wantNoResult()
		a.wantLocal(2)
		swap(file)
		y.want(notGranted, none)
	})
}

// BenchmarkLocalLocks measures the heap that an idle local lock keeps.
func BenchmarkLocalLocks(b *testing.B) {
	const locks = 60_000
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	for b.Loop() {
		s := &Space{byNumber: map[uint32]*kernelLock{}, delegating: newDelegating()}
		before := heap()
		for i := range uint32(locks) {
			k := &kernelLock{number: i + 1, name: nameOfInode(int(i%2), uint64(i/2*5))}
			d := s.delegationOf(k.name)
			if d == nil {
				d = newDelegation(i / 2 * 5 / ranges.RangeInodes)
				s.delegations[d.number] = d
			}
			s.byNumber[k.number] = k
			s.addLocal(d, k, client.EX)
		}
		b.ReportMetric(float64(heap()-before)/locks, "B/lock")
		runtime.KeepAlive(s)
	}
}

// TestDelegation_NoGrantAfterRecall: while the reports are on their way, the holder still has the delegation, and must not use it.
func TestDelegation_NoGrantAfterRecall(t *testing.T) {
	run(t, func(_ *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		makeInode(a, 1)
		c.Net.SetDelay("n1", c.Master(), 200*time.Millisecond, 0)
		y := b.lock(nameOfInode(1, 2), client.EX, 0)
		time.Sleep(100 * time.Millisecond)
		x := a.lock(y.name, client.EX, 0)
		y.want(granted, client.EX)
		x.wantNoResult()
		y.release()
		x.want(granted, client.EX)
	})
}

// TestDelegation_ReturnWithoutGrantClearsNotes: a process inherits a delegation that the servers do not grant to it.
func TestDelegation_ReturnWithoutGrantClearsNotes(t *testing.T) {
	for _, first := range []uint32{firstDelegation, firstReturning} {
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			a.holdIn(nameOfInode(1, 1), client.PR)
			b.holdIn(nameOfInode(1, 1), client.PR)
			a.inSpace(func(s *Space) {
				for number := range uint32(2) { // the servers have the first one in PR, and do not have the second
					if err := s.present.set(first+number, writes); err != nil {
						t.Error(err)
					}
				}
			})
			a.withoutDaemon(func() {})
			time.Sleep(time.Second)
			a.wantDelegations(0)
			for number := range uint32(2) {
				a.wantNoted(firstDelegation+number, gone)
				a.wantNoted(firstReturning+number, gone)
			}
		})
	}
}
