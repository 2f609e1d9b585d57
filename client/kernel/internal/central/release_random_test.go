//go:build e2e

package central

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// releaseOrder has the releases of one kernel for one inode. Another kernel that has seen one of them must also see all before it.
type releaseOrder struct {
	mu   sync.Mutex
	made []madeRelease
}

// madeRelease has the other kernel's lock on the resource, and the mode that the release lets it have.
type madeRelease struct {
	other  *lkb
	allows client.Mode
}

// TestRelease_KeepsTheOrderOfAnInode: a kernel gives up the locks of inodes in any way and order, while another one waits for one of them.
func TestRelease_KeepsTheOrderOfAnInode(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(1, 20)) {
		runLight(t, func(t *testing.T, _ *gulmtest.Cluster, a, b *kernel) {
			rnd := seed.Rand("order")
			for inode := 0; inode < 60 && !t.Failed(); inode++ {
				name, count := gfs2Lock, 2
				if rnd.IntN(3) > 0 {
					name, count = ocfs2Lock, 4
				}
				var held, others []*lkb
				for i := inode * count; i < (inode+1)*count; i++ {
					others = append(others, b.holdIn(name(i), client.NL))
					held = append(held, a.holdIn(name(i), client.EX))
				}
				var order releaseOrder
				var observer sync.WaitGroup
				awaited := madeRelease{others[rnd.IntN(count)], []client.Mode{client.PR, client.EX}[rnd.IntN(2)]}
				pause := randomPause(rnd)
				observer.Go(func() {
					time.Sleep(pause)
					order.check(awaited)
				})
				order.releaseAll(held, others, rnd)
				observer.Wait()
			}
		})
	}
}

func randomPause(rnd *rand.Rand) time.Duration {
	return time.Duration(rnd.IntN(3)*rnd.IntN(4)) * time.Millisecond
}

func (o *releaseOrder) releaseAll(held, others []*lkb, rnd *rand.Rand) {
	for len(held) > 0 {
		time.Sleep(randomPause(rnd))
		i := rnd.IntN(len(held))
		l, mode := held[i], []client.Mode{client.NL, client.PR, none}[rnd.IntN(3)]
		ends := mode >= l.mode()
		o.mu.Lock()
		o.made = append(o.made, madeRelease{others[i], client.PR})
		if ends || mode == client.NL {
			o.made = append(o.made, madeRelease{others[i], client.EX})
		}
		o.mu.Unlock()
		switch {
		case ends:
			l.release()
			held, others = slices.Delete(held, i, i+1), slices.Delete(others, i, i+1)
		case rnd.IntN(4) == 0:
			l.write("new", mode)
		default:
			l.convert(mode, 0)
			l.want(granted, mode)
		}
	}
}

// check waits for a release, and observes those before it by tries, which cause no callbacks.
func (o *releaseOrder) check(awaited madeRelease) {
	awaited.other.convert(awaited.allows, 0)
	awaited.other.want(granted, awaited.allows)
	o.mu.Lock()
	before := o.made[:slices.Index(o.made, awaited)]
	o.mu.Unlock()
	for _, r := range slices.Backward(before) {
		if r.other.mode() >= r.allows {
			continue
		}
		r.other.convert(r.allows, flagNoQueue)
		if r.other.result() != granted {
			r.other.t.Errorf("the release of %q has overtaken that of %q", awaited.other.name, r.other.name)
		}
	}
}
