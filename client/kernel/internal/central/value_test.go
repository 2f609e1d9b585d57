//go:build e2e

package central

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// TestMaster_Writes: programs of two nodes read the content of an inode and write it then, mostly. Each sees what the last one has written,
// also while node daemons are killed.
func TestMaster_Writes(t *testing.T) {
	for round := range proctest.Size[uint64](2, 6) {
		seed := proctest.FirstSeed(t, 0) + round
		t.Log("seed", seed)
		run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
			newest := 0 // the lock guards it
			var users, restarts sync.WaitGroup
			over := make(chan struct{})
			for i, k := range []*kernel{a, b} {
				rnd := rand.New(rand.NewPCG(seed, uint64(i)))
				users.Go(func() {
					l := k.lock(nameOfInode(1, 77), client.NL, 0)
					l.result()
					for range 100 {
						for _, mode := range []client.Mode{client.PR, client.EX} {
							l.convert(mode, flagValue)
							if r := l.result(); r == deadlock && mode == client.EX {
								break // the other one has read, too
							} else if r != granted {
								t.Errorf("result %d", r)
							}
							got := strings.TrimRight(string(l.value), "\x00 ")
							if l.status&uint32(client.ValueNotValid) == 0 && newest > 0 && got != fmt.Sprint(newest) {
								t.Errorf("%v: the value is %q, want %d", mode, got, newest)
							}
							time.Sleep(time.Duration(rnd.IntN(3000)) * time.Microsecond)
							if mode == client.EX {
								newest++
								l.fill(fmt.Sprint(newest))
							} else if rnd.IntN(5) == 0 {
								break // it only reads
							}
						}
						l.convert(client.NL, flagValue)
						l.result()
						for len(l.wanted) > 0 {
							<-l.wanted
						}
					}
				})
				if round > 0 {
					restarts.Go(func() { k.keepRestarting(over, rand.New(rand.NewPCG(seed, uint64(10+i))), 1) })
				}
			}
			users.Wait()
			close(over)
			restarts.Wait()
			if newest < 50 && proctest.FixedSeeds() {
				t.Errorf("seed %d: written %d times", seed, newest)
			}
		})
	}
}
