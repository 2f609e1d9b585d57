//go:build e2e

package central

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// TestDoubt_random: a kernel locks and unlocks, the servers lose a part of that, and its daemon may restart. Then
// another node gets exactly the locks that the kernel does not hold, or all after a fence.
func TestDoubt_random(t *testing.T) {
	for seed := range gulmtest.Seeds(t, proctest.Size(2, 30)) {
		run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) { loseSteps(t, c, a, b, seed.Rand("steps")) })
	}
}

func loseSteps(t *testing.T, c *gulmtest.Cluster, a, b *kernel, rnd *rand.Rand) {
	const resources = 4
	held := map[string]*lkb{}
	steps := func(n int) {
		for range n {
			name := fmt.Sprint(rnd.IntN(resources))
			if l := held[name]; l != nil {
				l.release()
				delete(held, name)
			} else {
				held[name] = a.hold(name)
			}
		}
	}
	restart := func(generation uint32) {
		if rnd.IntN(3) == 0 {
			a.kill()
			a.kill = a.daemon()
			a.restart(generation)
		}
	}
	steps(rnd.IntN(8))
	restart(2)
	lost := rnd.IntN(4)
	c.LoseEntries(func() { steps(lost) })
	restart(3)

	if !b.isGrantedWithin("free", 10*time.Minute) {
		t.Error("the doubt does not end")
		return
	}
	fenced := lost > 0
	wantFenced(t, c, n1If(fenced)...)
	for i := range resources {
		name := fmt.Sprint(i)
		if got := b.isGrantedWithin(name, 3*time.Second); got != (fenced || held[name] == nil) {
			t.Errorf("n2 gets %q: %v; n1 holds it: %v, was fenced: %v", name, got, held[name] != nil, fenced)
		}
	}
}
