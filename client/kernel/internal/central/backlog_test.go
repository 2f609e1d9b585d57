//go:build e2e

package central

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

var (
	cacheLocks  = flag.Int("cache-locks", 4096, "cached locks in TestCache_*; max_locks is four times that, so 1048576 has the default")
	cacheCommit = flag.Duration("cache-commit", commit, "duration of a commit while TestCache_EvictGFS2 evicts")
)

// gfs2Lock and ocfs2Lock name the locks of consecutive inodes.
func gfs2Lock(i int) string { return nameOfInode(i%2, uint64(i/2)) }

func ocfs2Lock(i int) string {
	inode := i / 4
	if i%4 == 0 {
		return fmt.Sprintf("N%016x\x00\x00\x00\x00\x00\x00%s\x00\x00\x00\x00\x00", 1, []byte{byte(inode >> 16), byte(inode >> 8), byte(inode)})
	}
	return fmt.Sprintf("%c000000%016x00000001", "NOMW"[i%4], inode)
}

// inOneWrite sends what f requests together.
func (k *kernel) inOneWrite(f func()) {
	k.enter()
	defer k.mu.Unlock()
	f()
	k.backlog = [][]byte{slices.Concat(k.backlog...)}
}

// fillCache takes locks whose numbers no other lock gets.
func (k *kernel) fillCache(count int, name func(int) string, mode client.Mode, flags uint32) []*lkb {
	cached := make([]*lkb, count)
	for i := range cached {
		cached[i] = &lkb{kernel: k, id: uint32(1000 + i), name: name(i), granted: none, held: none, requested: mode, flags: flags}
	}
	for part := range slices.Chunk(cached, 1024) {
		k.inOneWrite(func() {
			for _, l := range part {
				k.locks[l.id] = l
				l.request(request)
			}
		})
		for began := time.Now(); slices.ContainsFunc(part, func(l *lkb) bool { return l.mode() != mode }); time.Sleep(5 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				k.t.Errorf("member %d cannot cache %d locks", k.node, count)
				return nil
			}
		}
	}
	return cached
}

// reportCache returns all delegations.
func (k *kernel) reportCache() {
	k.space.mu.Lock()
	all := k.space.sortedDelegations()
	k.space.mu.Unlock()
	for _, d := range all {
		k.space.OnBlocking(d.lock, client.EX)
		time.Sleep(50 * time.Millisecond)
	}
	time.Sleep(time.Second)
	k.wantLocal(0)
}

// evictCache does as GFS2, at 100,000 locks a second: it converts to NL, unlocks, and waits for neither.
func (k *kernel) evictCache(cached []*lkb) {
	for part := range slices.Chunk(cached, 1000) {
		k.inOneWrite(func() {
			for _, l := range part {
				l.requested = client.NL
				l.request(convert)
				l.awaited, l.granted, l.requested = 0, client.NL, none
				l.request(unlock)
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
}

// tableOf returns the master's totals and log index.
func tableOf(c *gulmtest.Cluster) (counts servertest.LockCounts, index uint64) {
	c.Server(c.Master()).View(func(s *servertest.State) { counts, index = s.Locks().Counts(), s.Index() })
	return counts, index
}

func (k *kernel) unsentReleases() int {
	k.space.mu.Lock()
	defer k.space.mu.Unlock()
	return k.space.backlog.count
}

// runCached calls f with a cache that no other node has wanted, and with one that is reported.
func runCached(t *testing.T, name func(int) string, flags uint32, f func(t *testing.T, c *gulmtest.Cluster, a *kernel, cached []*lkb)) {
	for _, place := range []string{"local", "reported"} {
		t.Run(place, func(t *testing.T) {
			runWith(t, fmt.Sprint("max_locks = ", 4**cacheLocks), func(t *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
				cached := a.fillCache(*cacheLocks, name, client.EX, flags)
				if a.wantLocal(len(cached)); place == "reported" {
					a.reportCache()
				}
				f(t, c, a, cached)
			})
		})
	}
}

// TestCache_EvictGFS2 measures in simulated time how long an unrelated lock waits, until the servers have all releases.
func TestCache_EvictGFS2(t *testing.T) {
	runCached(t, gfs2Lock, flagValue, func(t *testing.T, c *gulmtest.Cluster, a *kernel, cached []*lkb) {
		other := a.holdIn("resource group", client.NL)
		for _, x := range c.Config.Lock.Servers {
			for _, y := range c.Config.Lock.Servers {
				c.Net.SetDelay(x, y, *cacheCommit/2, 0)
			}
		}
		began, longest, evicted := time.Now(), time.Duration(0), make(chan bool, 1)
		go func() { a.evictCache(cached); evicted <- true }()
		for left := len(cached); (len(evicted) == 0 || left > len(cached)/256) && !t.Failed(); {
			time.Sleep(100 * time.Millisecond)
			asked := time.Now()
			other.convert(client.EX, 0)
			other.want(granted, client.EX)
			longest = max(longest, time.Since(asked))
			other.convert(client.NL, 0)
			other.want(granted, client.NL)
			counts, _ := tableOf(c)
			if left = counts.Locks; longest > 6**cacheCommit || time.Since(began) > time.Hour {
				t.Errorf("%d locks are left, and an unrelated one has waited for %v", left, longest)
			}
		}
		<-evicted
		t.Logf("%d locks, commits of %v: longest wait %v, all released after %v", len(cached), *cacheCommit, longest, time.Since(began))
	})
}

// TestCache_EvictOCFS2 counts log entries. OCFS2 waits for each unlock.
func TestCache_EvictOCFS2(t *testing.T) {
	runCached(t, ocfs2Lock, 0, func(t *testing.T, c *gulmtest.Cluster, _ *kernel, cached []*lkb) {
		_, before := tableOf(c)
		results := make(chan int32, 1)
		for _, l := range cached {
			l.mu.Lock()
			l.results = results
			l.mu.Unlock()
			l.release()
		}
		time.Sleep(time.Second)
		counts, after := tableOf(c)
		each := float64(after-before) / float64(len(cached)/4)
		if t.Logf("%d inodes: %.4f log entries each", len(cached)/4, each); each > 0.1 || counts.Locks > len(cached)/256 {
			t.Errorf("too many, or %d locks are left", counts.Locks)
		}
	})
}

// withBacklog calls f while a has deferred releases for over 15 commits. It holds x in EX, whose release would be the last one; b has y
// in NL there.
func withBacklog(t *testing.T, f func(t *testing.T, c *gulmtest.Cluster, x, y *lkb)) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		x := a.lock(nameOfInode(1, 1<<20), client.EX, flagValue)
		x.want(granted, client.EX)
		y := b.holdIn(x.name, client.NL)
		cached := a.fillCache(3000, gfs2Lock, client.EX, 0)
		a.reportCache()
		slowCommits(c)
		a.evictCache(cached)
		f(t, c, x, y)
	})
}

// TestBacklog_Passed: a release leaves the backlog as soon as anything depends on it.
func TestBacklog_Passed(t *testing.T) {
	weaken := func(x *lkb) {
		x.convert(client.NL, flagValue)
		x.want(granted, client.NL)
	}
	take := func(l *lkb, flags uint32) {
		l.convert(client.EX, flags|flagValue)
		l.want(granted, client.EX)
	}
	// A try causes no callback.
	isSent := func(y *lkb) { time.Sleep(3 * commit); take(y, flagNoQueue) }
	for name, f := range map[string]func(x, y *lkb){
		"wanted later":  func(x, y *lkb) { x.release(); take(y, 0); y.wantValue("") },
		"wanted before": func(x, y *lkb) { y.convert(client.EX, 0); <-x.wanted; weaken(x); y.want(granted, client.EX) },
		"converted again": func(x, y *lkb) {
			weaken(x)
			take(x, 0)
			y.convert(client.PR, flagNoQueue)
			y.want(notGranted, client.NL)
		},
		"name used again": func(x, _ *lkb) { weaken(x); x.lock(x.name, client.EX, flagNoQueue).want(granted, client.EX) },
		"number used again": func(x, y *lkb) {
			x.release()
			x.holdIn("other", client.EX)
			take(y, flagNoQueue)
		},
		"delegation requested": func(x, y *lkb) {
			weaken(x)
			x.space.mu.Lock()
			clear(x.space.pauses)
			x.space.mu.Unlock()
			x.lock(nameOfInode(1, 1<<20+1), client.EX, 0)
			isSent(y)
		},
		"write":             func(x, y *lkb) { x.write("new", client.NL); isSent(y); y.wantValue("new") },
		"write with unlock": func(x, y *lkb) { x.fill("new"); x.release(); take(y, flagNoQueue); y.wantValue("new") },
		"after a try":       func(x, y *lkb) { take(x, flagNoQueue); x.release(); take(y, flagNoQueue) },
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, func(t *testing.T, _ *gulmtest.Cluster, x, y *lkb) {
				if f(x, y); x.unsentReleases() == 0 {
					t.Error("it has waited for the whole backlog")
				}
			})
		})
	}
}

// TestBacklog_NotLost: the releases reach the servers whatever interrupts them, and leave the value block valid.
func TestBacklog_NotLost(t *testing.T) {
	for name, f := range map[string]func(a *kernel){
		"restart": func(a *kernel) { a.withoutDaemon(func() {}) },
		"reset":   func(a *kernel) { a.disconnect(); a.connect(a.dial(), a.space) },
		"leave":   func(a *kernel) { a.space.SendReleases(a.t.Context()) },
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, func(t *testing.T, c *gulmtest.Cluster, x, y *lkb) {
				x.release()
				f(x.kernel)
				if counts, _ := tableOf(c); counts.Locks > 2 {
					t.Errorf("%d locks are left", counts.Locks)
				}
				y.convert(client.EX, flagNoQueue|flagValue)
				y.want(granted, client.EX)
				y.wantValue("")
			})
		})
	}
}
