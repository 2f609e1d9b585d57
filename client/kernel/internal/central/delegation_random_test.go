//go:build e2e

package central

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// TestDelegation_agrees is TestMaster_Agrees with many short sequences, each on an inode of a new range.
func TestDelegation_agrees(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(1, 5)) {
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			rnd, local := seed.Rand("agrees"), 0
			for i := range uint64(40) {
				var nodes [][]requester
				for _, k := range []*kernel{a, b}[:1+rnd.IntN(2)] {
					nodes = append(nodes, nil)
					for range 1 + rnd.IntN(4)/3 {
						nodes[len(nodes)-1] = append(nodes[len(nodes)-1], &double{kernel: k, name: nameOfInode(1, i*ranges.RangeInodes)})
					}
				}
				s, before := newSequence(t, rnd, nodes...), a.local()+b.local()
				s.wait = func(_ *user, isAll func() bool) {
					time.Sleep(yieldLimit + 100*time.Millisecond) // a reader waits for these kernels, which weaken no lock
					local += max(0, a.local()+b.local()-before)
					isAll()
				}
				s.run(12)
			}
			if local < 20 && proctest.FixedSeeds() {
				t.Errorf("only %d steps had a local lock", local)
			}
		})
	}
}

// TestDelegation_restarts is TestRestart_random on inodes. The users move on to new ranges, where they meet each other now and then.
func TestDelegation_restarts(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(2, 40)) {
		runLight(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			var mu sync.Mutex
			first, names := uint64(0), map[string]bool{}
			failWhileUsed(t, seed, c, a, b, func(rnd *rand.Rand) string {
				mu.Lock()
				defer mu.Unlock()
				first += rnd.Uint64N(5) / 4
				name := nameOfInode(rnd.IntN(2), (first+rnd.Uint64N(3))*ranges.RangeInodes+rnd.Uint64N(2))
				names[name] = true
				return name
			})
			for name := range names {
				a.hold(name).release()
				b.hold(name).release()
			}
		})
	}
}

// TestDelegation_rows: inodes in a row are locked by two kernels, which also lock others, unlock some, stop and start, and whose node
// daemons are killed. No two hold modes that conflict.
func TestDelegation_rows(t *testing.T) {
	seeds := proctest.Size[uint64](1, 10)
	for i := range seeds {
		seed := proctest.FirstSeed(t, 0) + i
		t.Log("seed", seed)
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			r := &registry{t: t, held: map[string]map[*lkb]client.Mode{}}
			var users sync.WaitGroup
			for i, k := range []*kernel{a, b} {
				rnd := rand.New(rand.NewPCG(seed, uint64(i)))
				users.Go(func() {
					for turn := range uint32(12) {
						r.makeInodes(k, rnd)
						if rnd.IntN(3) == 0 {
							k.kill()
							k.kill = k.daemon()
						}
						k.restart(turn + 2)
					}
				})
			}
			users.Wait()
		})
	}
}

// makeInodes locks up to 30 inodes in a row, and unlocks them.
func (r *registry) makeInodes(k *kernel, rnd *rand.Rand) {
	first, step := rnd.Uint64N(40), 1+rnd.Uint64N(2)
	var all []*lkb
	for i := range rnd.Uint64N(30) {
		for kind, mode := range []client.Mode{client.PR, client.Mode(rnd.IntN(6))} {
			l := k.lock(nameOfInode(kind, first+i*step), mode, []uint32{0, flagNoQueue}[rnd.IntN(2)])
			if rnd.IntN(20) == 0 {
				k.restart(100)
			}
			if l.result() != granted {
				continue
			}
			r.set(l, mode)
			if kind == 1 { // else two kernels could wait for each other
				r.set(l, client.NL)
				l.convert(client.NL, 0)
				l.result()
			}
			all = append(all, l)
		}
		if rnd.IntN(10) == 0 {
			other := k.lock(fmt.Sprint("other ", k.node, i), client.EX, 0)
			other.result()
			all = append(all, other)
		}
		if len(all) > 0 && rnd.IntN(8) == 0 {
			r.set(all[0], client.NL)
			all[0].unlock(0)
			all[0].result()
			all = all[1:]
		}
	}
	for _, l := range all {
		r.set(l, client.NL)
		l.unlock(0)
		l.result()
	}
}
