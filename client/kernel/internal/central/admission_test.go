//go:build e2e

package central

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// smallTable is the limit in these tests.
const smallTable = 256

func runSmall(t *testing.T, setting string, f func(t *testing.T, c *gulmtest.Cluster, a, b *kernel)) {
	runOn(t, gulmtest.ClusterOptions{Servers: 1, Settings: fmt.Sprint(setting, " = ", smallTable)}, f)
}

// spread names so many open locks in each range.
func spread(each int) func(int) string {
	return func(i int) string { return nameOfInode(0, uint64(i/each*ranges.RangeInodes+i%each)) }
}

func (k *kernel) wantRecalled(want bool) {
	k.t.Helper()
	time.Sleep(2 * refusalShown)
	if u := k.space.master.Usage()[0]; u.Recalled != want || errors.Is(u.Refused.Err, client.ErrLimit) != want {
		k.t.Errorf("member %d: %+v, want a recall without room: %v", k.node, u, want)
	}
}

// TestAdmission_BoundsTheTable: all ranges of a cache that is six times the limit are recalled at once.
func TestAdmission_BoundsTheTable(t *testing.T) {
	for name, x := range map[string]struct {
		setting      string
		held, wanted client.Mode
	}{
		"writer":    {"max_locks", client.EX, client.EX},
		"reader":    {"max_locks", client.EX, client.PR},
		"shared":    {"max_locks", client.PR, client.EX},
		"resources": {"max_resources", client.EX, client.EX},
	} {
		t.Run(name, func(t *testing.T) {
			runSmall(t, x.setting, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
				const ranges, each = 16, 100
				cached := map[*kernel][]*lkb{a: a.fillCache(ranges*each, spread(each), x.held, 0)}
				if a.wantLocal(ranges * each); x.held == client.PR {
					cached[b] = b.fillCache(ranges*each, spread(each), x.held, 0)
				}
				var wanted []*lkb
				for i := range ranges {
					wanted = append(wanted, b.lock(spread(each)(i*each), x.wanted, 0))
				}
				a.wantRecalled(true)
				if counts, _ := tableOf(c); counts.Locks < 2*each || counts.Locks > smallTable+smallTable/32 {
					t.Errorf("the servers have %d locks", counts.Locks)
				}
				if slices.ContainsFunc(wanted, func(l *lkb) bool { return len(l.results) > 0 }) {
					t.Error("a request has not waited for the holder")
				}
				for k, locks := range cached {
					k.evictCache(locks)
				}
				for _, l := range wanted {
					l.want(granted, x.wanted)
				}
				a.wantRecalled(false)
			})
		})
	}
}

// withoutRoom calls f while a request of b for a free inode waits, since a has more locks in that range than the servers take.
func withoutRoom(t *testing.T, f func(a, b *kernel, cached []*lkb, waiting *lkb)) {
	runSmall(t, "max_locks", func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		cached := a.fillCache(300, spread(300), client.EX, 0)
		waiting := b.lock(nameOfInode(0, 400), client.EX, 0)
		a.wantRecalled(true)
		waiting.wantNoResult()
		f(a, b, cached, waiting)
	})
}

// TestAdmission_HolderGoesOn: it may need locks to shrink its cache, also after a restart. Those are reported with the rest.
func TestAdmission_HolderGoesOn(t *testing.T) {
	withoutRoom(t, func(a, _ *kernel, cached []*lkb, waiting *lkb) {
		own := a.holdIn(waiting.name, client.EX)
		a.kill()
		a.kill = a.daemon()
		changeMembers(a, 2, map[int]int{1: 191, 2: 1, 3: 2}) // the same ones
		a.wantRecalled(true)
		a.holdIn(nameOfInode(0, 401), client.EX)
		a.wantLocal(302)
		a.evictCache(cached[100:])
		a.wantRecalled(false)
		a.wantLocal(0)
		waiting.wantNoResult()
		own.release()
		waiting.want(granted, client.EX)
	})
}

// TestAdmission_RequesterGivesUp: the holder keeps its cache then, and can be recalled again.
func TestAdmission_RequesterGivesUp(t *testing.T) {
	withoutRoom(t, func(a, b *kernel, cached []*lkb, waiting *lkb) {
		waiting.cancel()
		a.wantRecalled(false)
		a.wantLocal(300)
		a.evictCache(cached[100:])
		b.holdIn(waiting.name, client.EX)
	})
}

func TestAdmission_SparesReplay(t *testing.T) {
	for name, replay := range map[string]func(a, b *kernel){
		"member lost": func(a, _ *kernel) { changeMembers(a, 2, map[int]int{1: 191, 2: 1}) },
		"OCFS2, late": func(_, b *kernel) { b.lock(ocfs2Lock(4*500+2), client.EX, flagNoQueue).want(granted, client.EX) },
		"GFS2, without a recovery": func(_, b *kernel) {
			b.lock(nameOfInode(1, 501), client.PR, 0).wantNoResult()
			b.holdIn(fmt.Sprintf("%8x%16x", 9, 1), client.EX)
			b.holdIn(nameOfInode(1, 500), client.PR)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withoutRoom(t, func(a, b *kernel, _ []*lkb, waiting *lkb) {
				replay(a, b)
				waiting.want(granted, client.EX)
			})
		})
	}
}

// TestAdmission_EvictionNeedsWrite: the eviction that is to make room waits for the return of a shared delegation.
func TestAdmission_EvictionNeedsWrite(t *testing.T) {
	runSmall(t, "max_locks", func(_ *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
		a.fillCache(300, spread(300), client.PR, 0)
		b.fillCache(300, spread(300), client.PR, 0)
		write := a.lock(nameOfInode(1, 1), client.EX, 0)
		a.wantRecalled(true)
		write.wantNoResult()
		a.space.master.Unblock()
		write.want(granted, client.EX)
	})
}

// TestAdmission_EvictionNeedsWriteAtServers: the same for a lock of the servers that the node's own delegation covers.
func TestAdmission_EvictionNeedsWriteAtServers(t *testing.T) {
	runSmall(t, "max_locks", func(_ *testing.T, _ *gulmtest.Cluster, a, _ *kernel) {
		reported := make([]*lkb, 10)
		for i := range reported {
			reported[i] = a.holdIn(nameOfInode(1, uint64(400+i)), client.PR)
		}
		a.reportCache()
		for i := range uint64(300) {
			a.holdIn(nameOfInode(0, i), client.PR)
		}
		reported[0].convert(client.EX, 0)
		a.wantRecalled(true)
		reported[0].wantNoResult()
		a.space.master.Unblock()
		reported[0].want(granted, client.EX)
	})
}

// TestAdmission_UnblockIsForOwnRequests: a recall for which only another node waits keeps to the limits.
func TestAdmission_UnblockIsForOwnRequests(t *testing.T) {
	withoutRoom(t, func(a, _ *kernel, _ []*lkb, waiting *lkb) {
		a.space.master.Unblock()
		a.wantRecalled(true)
		waiting.wantNoResult()
	})
}

// TestAdmission_ManyRanges: any number of ranges stay delegated while they have locks, and few afterwards.
func TestAdmission_ManyRanges(t *testing.T) {
	runOn(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, c *gulmtest.Cluster, a, _ *kernel) {
		wantKept := func(want int) {
			time.Sleep(3 * time.Second)
			if counts, _ := tableOf(c); counts.Locks != want {
				t.Errorf("%d idle delegations, want %d", counts.Locks, want)
			}
		}
		cached := a.fillCache(maxDelegations+2*portion, spread(1), client.EX, 0)
		a.wantLocal(len(cached))
		a.evictCache(cached)
		wantKept(maxDelegations)
		a.space.master.Shed()
		wantKept(0)
	})
}
