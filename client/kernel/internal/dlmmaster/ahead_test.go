package dlmmaster

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// makeInode locks an inode as GFS2 does when it makes one.
func makeInode(k *kernel, inode uint64) [2]*lkb {
	open := k.lock(nameOfInode(0, inode), client.PR, 0)
	open.result()
	own := k.lock(nameOfInode(1, inode), client.EX, flagValue)
	own.result()
	return [2]*lkb{open, own}
}

// TestMaster_Ahead: the locks of inodes that a kernel makes one after the other are granted without a commit for each, and another
// kernel gets them as if they had not been requested.
func TestMaster_Ahead(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		slowCommits(c)
		const inodes = 100
		began := time.Now()
		for i := range uint64(inodes) {
			for kind, l := range makeInode(a, 0x1000+2*i) {
				if want := []client.Mode{client.PR, client.EX}[kind]; l.mode() != want {
					t.Errorf("%q: %v, want %v", l.name, l.mode(), want)
				}
			}
		}
		if took := time.Since(began); took > inodes*commit/2 {
			t.Errorf("%d inodes took %v, a commit takes %v", inodes, took, commit)
		}

		next := uint64(0x1000 + 2*inodes)
		if l := b.lock(nameOfInode(0, next+4), client.EX, flagNoQueue); l.result() != granted {
			t.Error("a lock that no kernel has is refused")
		}
		for kind := range typesOfInode {
			if l := b.lock(nameOfInode(kind, next-2), client.EX, flagNoQueue); l.result() != notGranted {
				t.Error("a lock that the other kernel has is granted")
			}
		}
	})
}

// TestMaster_AheadRefused: a kernel waits for an inode that another one has, and gets any other lock, also while the requests ahead are
// under way and refused.
func TestMaster_AheadRefused(t *testing.T) {
	const taken = 13
	for _, wanted := range []string{nameOfInode(1, taken), "other"} {
		run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			slowCommits(c)
			others := makeInode(b, taken)
			for inode := uint64(taken - 4); inode < taken-1; inode++ {
				makeInode(a, inode)
			}
			a.lock(nameOfInode(0, taken-1), client.PR, 0).result()
			a.lock(nameOfInode(1, taken-1), client.EX, 0) // now those of the next are requested
			open, l := a.lock(nameOfInode(0, taken), client.PR, 0), a.lock(wanted, client.EX, 0)
			if r := open.result(); r != granted {
				t.Errorf("result %d, but two kernels can have an inode open", r)
			}
			if wanted == others[1].name {
				if mode := <-others[1].wanted; mode != client.EX || len(l.results) > 0 {
					t.Errorf("%v is wanted; %d results", mode, len(l.results))
				}
				others[1].unlock(0)
			}
			if r := l.result(); r != granted {
				t.Errorf("%q: result %d", wanted, r)
			}
		})
	}
}

// TestMaster_AheadRandom: inodes in a row are locked by two kernels, which also lock others, unlock some, stop and start, and whose node
// daemons are killed. No two hold modes that conflict.
func TestMaster_AheadRandom(t *testing.T) {
	seeds := proctest.Size[uint64](3, 10)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		run(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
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
