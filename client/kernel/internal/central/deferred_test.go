//go:build e2e

package central

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/rangestate"
	"lock_gulmd/server/gulmtest"
)

// beginBurst makes the next releases part of a burst.
func (k *kernel) beginBurst() {
	k.inSpace(func(s *Space) { s.backlog.recent, s.backlog.recentAt = promptReleases, time.Now() })
}

// reportedCache returns locks in EX that the servers have.
func (k *kernel) reportedCache(count int) []*lkb {
	cached := k.fillCache(count, gfs2Lock, client.EX, 0)
	k.reportCache()
	return cached
}

func (k *kernel) wantUnsent(want int) {
	k.t.Helper()
	if time.Sleep(time.Millisecond); k.unsentReleases() != want {
		k.t.Errorf("%d releases are deferred, want %d", k.unsentReleases(), want)
	}
}

// weakenAll converts cached locks to NL at once.
func (k *kernel) weakenAll(cached []*lkb) {
	k.inOneWrite(func() {
		for _, l := range cached {
			l.requested = client.NL
			l.request(convert)
			l.awaited, l.granted, l.requested = 0, client.NL, none
		}
	})
}

func (k *kernel) unlockAll(cached []*lkb) {
	k.inOneWrite(func() {
		for _, l := range cached {
			l.request(unlock)
		}
	})
}

// Each burst has more releases than may be under way at once, and the second one is for the same range.
func TestDeferred_EachBurstReachesTheServers(t *testing.T) {
	runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		cached := a.reportedCache(3*portion + 1)
		for _, release := range []func([]*lkb){a.weakenAll, a.unlockAll} {
			a.beginBurst()
			release(cached)
			time.Sleep(time.Second)
			a.wantUnsent(0)
		}
		if counts, _ := tableOf(c); counts.Locks != 0 {
			t.Errorf("%d locks are left", counts.Locks)
		}
	})
}

func TestDeferred_AreSentAfterAReset(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		cached := a.reportedCache(2)
		a.beginBurst()
		a.unlockAll(cached[:1])
		a.wantUnsent(1)
		a.withoutConnection(func() {})
		time.Sleep(time.Second)
		a.beginBurst()
		a.unlockAll(cached[1:])
		a.wantUnsent(1)
		time.Sleep(time.Second)
		a.wantUnsent(0)
	})
}

func TestDeferred_AreLeftToTheNextProcess(t *testing.T) {
	for _, release := range []func(*kernel, []*lkb){(*kernel).weakenAll, (*kernel).unlockAll} {
		runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
			cached := a.reportedCache(3 * portion)
			delayRequests(c, commit)
			a.beginBurst()
			release(a, cached)
			a.wantUnsent(portion)
			a.space.master.Close()
			time.Sleep(time.Second)
			a.wantUnsent(portion)
		})
	}
}

func TestSendReleases_WaitsOnlyWhileTheyAreUnderWay(t *testing.T) {
	runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		cached := a.reportedCache(1)
		a.beginBurst()
		a.unlockAll(cached)
		a.wantUnsent(1)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		a.space.SendReleases(ended)
		a.wantUnsent(1)

		began := time.Now()
		a.space.SendReleases(t.Context())
		if counts, _ := tableOf(c); counts.Locks != 0 || time.Since(began) >= leaveLimit {
			t.Errorf("%d locks are left after %v", counts.Locks, time.Since(began))
		}
	})
}

func TestDeferred_PrecedeOtherMessagesAboutTheirInode(t *testing.T) {
	for name, next := range map[string]func(waiting, other *lkb){
		"cancel":   func(waiting, _ *lkb) { waiting.cancel() },
		"callback": func(_, other *lkb) { other.convert(client.EX, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
				cached := a.reportedCache(1)
				other := b.holdIn(cached[0].name, client.NL)
				waiting := a.lock(b.hold(gfs2Lock(1)).name, client.EX, 0)
				waiting.wantNoResult()
				a.beginBurst()
				a.unlockAll(cached)
				a.wantUnsent(1)
				next(waiting, other)
				a.wantUnsent(0)
			})
		})
	}
}

func TestDeferred_PrecedeAChangeOfTheirDelegation(t *testing.T) {
	for _, e := range []rangestate.Event{rangestate.WantOffer, rangestate.Evict} {
		runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			_, held := excludedInodes(a, b)
			a.beginBurst()
			held.release()
			a.wantUnsent(1)
			a.inSpace(func(s *Space) { s.drive(s.delegations[0], e) })
			a.wantUnsent(0)
		})
	}
}

func TestDeferred_PrecedeTheRequestForTheirDelegation(t *testing.T) {
	runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		cached := a.reportedCache(1)
		a.inSpace(func(s *Space) { clear(s.pauses) })
		a.beginBurst()
		a.unlockAll(cached)
		a.wantUnsent(1)
		a.lock(nameOfInode(1, 9), client.EX, 0)
		a.wantUnsent(0)
	})
}

// Once an unlock is answered, the kernel cannot tell the next process that the lock has left the value block alone.
func TestUnlock_NoteOfTheWriterEndsBeforeTheAnswer(t *testing.T) {
	for _, isBurst := range []bool{false, true} {
		runLight(t, func(_ *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
			x := makeInode(a, 1)[1]
			a.reportCache()
			a.wantNoted(x.id, writes)
			if delayRequests(c, commit); isBurst {
				a.beginBurst()
			}
			x.release()
			a.wantNoted(x.id, there)
		})
	}
}

func TestUnlock_PassesItsValueOnInABurst(t *testing.T) {
	for _, name := range []string{nameOfInode(0, 1), nameOfInode(1, 1)} {
		runLight(t, func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			x, y := withValue(a, b, name)
			x.change(client.EX, flagValue)
			x.fill("new")
			a.beginBurst()
			x.release()
			y.change(client.PR, flagValue)
			y.wantValue("new")
		})
	}
}

func TestRelease_WhichAreDeferredOrAnsweredLate(t *testing.T) {
	open := func(k *kernelLock) { k.name = ocfs2Lock(1) }
	for name, c := range map[string]struct {
		change               func(*kernelLock)
		defers, isLateIfLong bool
	}{
		"plain":            {change: func(*kernelLock) {}, defers: true},
		"converting":       {change: func(k *kernelLock) { k.tasks = []task{{kind: convert}} }},
		"marked":           {change: func(k *kernelLock) { k.marks = wasPR }},
		"deferred to PR":   {change: func(k *kernelLock) { k.deferred = true }},
		"after a try":      {change: func(k *kernelLock) { k.newest.flags = flagNoQueue }, isLateIfLong: true},
		"of application":   {change: func(k *kernelLock) { k.newest.internal = isUserLock }, isLateIfLong: true},
		"in NL after try":  {change: func(k *kernelLock) { k.newest.flags, k.mode = flagNoQueue, client.NL }, defers: true},
		"OCFS2's open":     {change: open, defers: true, isLateIfLong: true},
		"the same, but NL": {change: func(k *kernelLock) { open(k); k.mode = client.NL }, defers: true},
	} {
		k := &kernelLock{name: ocfs2Lock(2), mode: client.PR}
		c.change(k)
		short := &Space{backlog: backlog{recent: promptReleases, recentAt: time.Now().Add(time.Hour)}}
		long := &Space{backlog: backlog{count: 2 * portion}}
		if got := [...]bool{short.mayDefer(k), short.slowsKernel(k), long.slowsKernel(k)}; got != [...]bool{c.defers, false, c.isLateIfLong} {
			t.Errorf("%s: deferred, late, and late behind a long backlog: %v", name, got)
		}
	}
}
