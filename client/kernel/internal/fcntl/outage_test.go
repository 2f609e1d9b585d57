package fcntl

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// stopServers kills all lock servers. The returned function starts them again.
func stopServers(c *gulmtest.Cluster) (start func()) {
	for _, name := range c.Config.Lock.Servers {
		c.KillServer(name)
	}
	return func() {
		for _, name := range c.Config.Lock.Servers {
			c.StartServer(name)
		}
	}
}

// The next daemon releases the locks of a close that has timed out.
func TestOutage_CloseThenRestart(t *testing.T) {
	inBothWays(t, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		a.want(t, 7, firstByte, granted)
		start := stopServers(c)
		a.close(7)
		time.Sleep(6 * time.Second)
		m[0].restarted(start)
		time.Sleep(time.Minute)
		b.want(t, 7, firstByte, granted)
	})
}

// A close that times out does not end the wait of another thread.
func TestOutage_CloseKeepsWait(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		a.want(t, 7, firstByte, granted)
		b.want(t, 7, secondByte, granted)
		w := a.beginWait(7, secondByte)
		a.wantWaiting(t, w)
		start := stopServers(c)
		a.close(7)
		time.Sleep(6 * time.Second)
		a.wantWaiting(t, w)
		start()
		time.Sleep(time.Minute)
		b.want(t, 7, firstByte, granted)
		b.want(t, 7, ranges.Everything, granted)
		a.wantResult(t, w, granted)
	})
}

// fillFile takes single bytes from the offset 1000 on until one is refused.
func (p *process) fillFile(file uint64) {
	for at := uint64(1000); p.try(file, ranges.NewSpan(at, at, ranges.Write)) == granted; at += 2 {
	}
}

// While the lock servers have no room to split a range, requests end, and any unlock makes room.
func TestLimit_RefusedSplit(t *testing.T) {
	for name, split := range map[string]ranges.Span{"downgrade": ranges.NewSpan(4, 5, ranges.Read), "unlock": ranges.NewSpan(4, 5, ranges.Nothing)} {
		for owner, pid := range map[string]uint32{"the same owner": 100, "another owner": 101} {
			t.Run(name+", filled by "+owner, func(t *testing.T) {
				inLightCluster(t, "max_locks = 31", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
					a, filler, b := m[0].process(100), m[0].process(pid), m[1].process(100)
					share(t, m, 7)
					a.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
					filler.fillFile(7)
					a.want(t, 7, split, granted)
					lock := a.send(a.request(opLock, 7, ranges.NewSpan(500, 500, ranges.Write)))
					time.Sleep(10 * time.Second)
					if !a.hasEnded(lock) {
						t.Fatal("a lock request outlasts the timeout")
					}
					a.wantResult(t, lock, noLock)
					filler.want(t, 7, ranges.NewSpan(1000, ranges.Max, ranges.Nothing), granted)
					time.Sleep(time.Second)
					a.want(t, 7, ranges.NewSpan(500, 500, ranges.Write), granted)
					b.want(t, 7, ranges.NewSpan(4, 5, ranges.Read), granted)
					b.want(t, 7, ranges.NewSpan(3, 3, ranges.Read), tryAgain)
				})
			})
		}
	}
}

func (k *kernel) hasEnded(c *call) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return c.done
}

// A wait fails while its owner's turns are: the close that reports a kill, and a doubt. The owner is settled all the same.
func TestDoubt_WaitFailsBehindKill(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b, s := m[0].process(100), m[1].process(100), m[0].server
		b.want(t, 7, firstByte, granted)
		w := a.beginWait(7, firstByte)
		a.wantWaiting(t, w)
		step := func(do func()) {
			s.step(do)
			time.Sleep(time.Second)
		}
		var (
			h        *holding
			endTurn  func()
			withdraw context.CancelFunc
		)
		step(func() {
			h, withdraw = s.holdings[s.waits[0].claim()], s.waits[0].withdraw
			s.inTurn(h, func(done func()) { endTurn = done })
		})
		a.killWaiting(w)
		time.Sleep(time.Second)
		step(func() {
			s.doubt(h)
			withdraw()
		})
		step(func() { endTurn() })
		a.want(t, 8, firstByte, granted)
	})
}
