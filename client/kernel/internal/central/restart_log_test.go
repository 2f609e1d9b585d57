//go:build e2e

package central

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

// TestRestart_LogDoesNotGrowWithLocks: a restart writes as many entries and grants as much with many locks as with none.
func TestRestart_LogDoesNotGrowWithLocks(t *testing.T) {
	run(t, func(t *testing.T, c *gulmtest.Cluster, a, b *kernel) {
		position := func() (index, token uint64) {
			time.Sleep(time.Second)
			c.Server(c.Master()).View(func(s *servertest.State) { index, token = s.Index(), s.Locks().Counters().Token })
			return index, token
		}
		restart := func() (entries, grants uint64) {
			index, token := position()
			a.withoutDaemon(func() {})
			entries, grants = position()
			return entries - index, grants - token
		}
		empty, _ := restart()

		var locks []*lkb
		for i := range 1200 {
			l, mode := a.holdIn(fmt.Sprint(i), client.CR), client.Mode(i%6)
			l.convert(mode, uint32(client.Value))
			l.want(granted, mode)
			locks = append(locks, l)
		}
		for range 2 {
			const periodic = 2 // entries that the master writes by itself meanwhile
			if entries, grants := restart(); entries > empty+periodic || grants > 0 {
				t.Errorf("%d log entries and %d grants, %d entries without locks", entries, grants, empty)
			}
		}

		x, y := locks[client.EX], b.lock(fmt.Sprint(int(client.EX)), client.PR, 0)
		<-x.wanted
		y.wantNoResult()
		x.release()
		y.want(granted, client.PR)
	})
}
