package fcntl

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

var (
	firstByte  = ranges.NewSpan(0, 0, ranges.Write)
	secondByte = ranges.NewSpan(1, 1, ranges.Write)
)

// share keeps a file from being delegated: a process holds a distant byte, which another node has asked for.
func share(t *testing.T, m []*testMachine, file uint64) {
	t.Helper()
	for _, x := range m {
		x.process(99).want(t, file, ranges.NewSpan(99, 99, ranges.Read), granted)
	}
}

// inBothWays runs a test with the files 7 and 8 delegated to the first node that uses them, and served by the lock servers.
func inBothWays(t *testing.T, test func(t *testing.T, c *gulmtest.Cluster, m []*testMachine)) {
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprint("shared=", shared), func(t *testing.T) {
			inCluster(t, []string{"n1", "n2"}, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
				if shared {
					share(t, m, 7)
					share(t, m, 8)
				}
				test(t, c, m)
			})
		})
	}
}

// setDelay gives a machine a constant latency to the lock servers.
func (m *testMachine) setDelay(d time.Duration) {
	for _, server := range m.c.Config.Lock.Servers {
		m.c.Net.SetDelay(m.boot.Node().Name, server, d, 0)
		m.c.Net.SetDelay(server, m.boot.Node().Name, d, 0)
	}
}

// restarted calls do while the node daemon is down.
func (m *testMachine) restarted(do func()) {
	m.life.limit(0)
	<-m.ended
	do()
	m.start()
}

// reviveAfter waits, and starts the node daemon if it was killed meanwhile. It reports whether it was.
func (m *testMachine) reviveAfter(d time.Duration) bool {
	time.Sleep(d)
	if m.life.limit(-1) {
		return false
	}
	<-m.ended
	m.start()
	time.Sleep(d)
	return true
}

// beginWait begins fcntl(F_SETLKW).
func (p *process) beginWait(file uint64, s ranges.Span) *call {
	r := p.request(opLock, file, s)
	r.wait = true
	return p.send(r)
}

// wantWaiting fails if a call ends within some seconds.
func (p *process) wantWaiting(t *testing.T, c *call) {
	t.Helper()
	time.Sleep(3 * time.Second)
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.done {
		t.Fatalf("process %d does not wait: %d", p.pid, c.result)
	}
}

func (p *process) wantResult(t *testing.T, c *call, want int32) {
	t.Helper()
	if got := p.await(c).result; got != want {
		t.Fatalf("process %d of node %d: %d, want %d", p.pid, p.node, got, want)
	}
}

func (p *process) wantNoConflict(t *testing.T, file uint64, s ranges.Span) {
	t.Helper()
	if _, pid, err := p.test(file, s); pid != 0 || err != nil {
		t.Fatalf("F_GETLK on node %d finds process %d: %v", p.node, pid, err)
	}
}

func TestOrder_CloseThenTry(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[0].process(101)
		for range 10 {
			a.want(t, 7, firstByte, granted)
			b.want(t, 7, firstByte, tryAgain)
			a.close(7)
			b.want(t, 7, firstByte, granted)
			b.close(7)
			a.wantNoConflict(t, 7, firstByte)
		}
	})
}

func TestOrder_KilledAtEachStep(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[0].process(101)
		for step, killed := 0, true; killed; step++ {
			a.want(t, 7, firstByte, granted)
			synctest.Wait()
			m[0].life.limit(step)
			a.close(7)
			try := b.send(b.request(opLock, 7, firstByte))
			killed = m[0].reviveAfter(time.Second)
			b.wantResult(t, try, granted)
			b.close(7)
		}
	})
}

// A close ends no wait that the owner begins after it, also when a new daemon reads both at once.
func TestOrder_CloseThenWait(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a := m[0].process(100)
		a.want(t, 7, firstByte, granted)
		var wait *call
		m[0].restarted(func() {
			a.close(7)
			wait = a.beginWait(7, firstByte)
		})
		a.wantResult(t, wait, granted)
		m[1].process(100).want(t, 7, firstByte, tryAgain)
	})
}

// The lock that a killed process has waited for goes to the next process, wherever the daemon is killed.
func TestOrder_KilledWaiter(t *testing.T) {
	for _, holds := range []bool{false, true} {
		t.Run(fmt.Sprint("it holds another lock: ", holds), func(t *testing.T) {
			inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
				a, b, waiter := m[0].process(100), m[0].process(101), m[0].process(102)
				for step, killed := 0, true; killed; step += 2 {
					a.want(t, 7, firstByte, granted)
					if holds {
						waiter.want(t, 7, secondByte, granted)
					}
					wait := waiter.beginWait(7, firstByte)
					time.Sleep(time.Duration(step%3) * 40 * time.Millisecond) // it waits on the node, or at the servers
					m[0].life.limit(step)
					waiter.killWaiting(wait)
					if holds {
						waiter.close(7)
					}
					a.close(7)
					try := b.send(b.request(opLock, 7, ranges.NewSpan(0, 1, ranges.Write)))
					killed = m[0].reviveAfter(500 * time.Millisecond)
					b.wantResult(t, try, granted)
					b.close(7)
				}
			})
		})
	}
}

// The other node's request reaches the lock servers before the close does.
func TestOrder_AcrossNodes(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		m[0].setDelay(20 * time.Millisecond)
		m[1].setDelay(2 * time.Millisecond)
		for round := range 6 {
			a.want(t, 7, firstByte, granted)
			b.want(t, 7, firstByte, tryAgain)
			if round%3 == 2 { // long enough for the first node to ask for the delegation again
				time.Sleep(1500 * time.Millisecond)
				b.want(t, 7, firstByte, tryAgain)
			}
			a.close(7)
			if round%2 == 0 {
				b.wantNoConflict(t, 7, firstByte)
			}
			b.want(t, 7, firstByte, granted)
			b.want(t, 7, ranges.NewSpan(0, 0, ranges.Nothing), granted)
		}
	})
}

// A close is not left in the kernel while the node waits for the answer to another request.
func TestOrder_CloseBesideSlowRequest(t *testing.T) {
	inCluster(t, []string{"n1", "n2", "n3"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, slow, b := m[0].process(100), m[0].process(101), m[1].process(100)
		share(t, m[:2], 7)
		a.want(t, 7, firstByte, granted)
		m[2].process(100).want(t, 8, firstByte, granted)
		m[2].restarted(func() {
			try := slow.send(slow.request(opLock, 8, firstByte))
			time.Sleep(time.Second)
			a.close(7)
			time.Sleep(10 * time.Millisecond)
			b.want(t, 7, firstByte, granted)
			slow.wantResult(t, try, tryAgain)
		})
	})
}

// When F_SETLKW has turned a write lock into a read lock, other nodes can read.
func TestOrder_DowngradeByWait(t *testing.T) {
	inBothWays(t, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
		a, b, read := m[0].process(100), m[1].process(100), ranges.NewSpan(0, 0, ranges.Read)
		m[0].setDelay(50 * time.Millisecond)
		a.want(t, 7, ranges.NewSpan(0, 1, ranges.Write), granted)
		b.want(t, 7, read, tryAgain)
		a.wantResult(t, a.beginWait(7, read), granted)
		b.want(t, 7, read, granted)

		for _, s := range c.Config.Lock.Servers[:2] {
			c.KillServer(s)
		}
		interrupted, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got := a.lock(interrupted, 7, ranges.NewSpan(1, 1, ranges.Read)); got != granted {
			t.Errorf("a downgrade without quorum: %d", got)
		}
	})
}

// A lock that was closed is no part of a deadlock.
func TestErrors_DeadlockAfterClose(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[0].process(101)
		for range 5 {
			a.want(t, 7, firstByte, granted)
			b.want(t, 8, firstByte, granted)
			first := a.beginWait(8, firstByte)
			a.wantWaiting(t, first)
			b.wantResult(t, b.beginWait(7, firstByte), deadlock)
			b.close(8)
			second := b.beginWait(7, firstByte)
			a.wantResult(t, first, granted)
			a.close(7)
			a.close(8)
			b.wantResult(t, second, granted)
			b.close(7)
		}
	})
}

// Linux detects no deadlocks of locks that belong to open files: another thread may unlock.
func TestErrors_NoDeadlockOfOpenFiles(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		for _, other := range m {
			a, b := other.process(100), m[0].process(101)
			a.want(t, 7, firstByte, granted)
			b.want(t, 7, secondByte, granted)
			m[0].listLocks("1: OFDLCK ADVISORY  WRITE -1 fe:00:7 1 1\n")
			first := a.beginWait(7, secondByte)
			a.wantWaiting(t, first)

			interrupted, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			got := b.lock(interrupted, 7, firstByte)
			cancel()
			if got != aborted {
				t.Fatalf("a wait that a signal interrupts: %d", got)
			}
			second := b.beginWait(7, firstByte)
			b.wantWaiting(t, second)
			a.want(t, 7, ranges.NewSpan(0, 0, ranges.Nothing), granted)
			b.wantResult(t, second, granted)
			b.close(7)
			a.wantResult(t, first, granted)
			a.want(t, 7, ranges.Everything, granted)
		}
	})
}

// A thread keeps waiting when another one closes the file, wherever the daemon is killed.
func TestErrors_CloseByAnotherThread(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[0].process(101)
		for step, killed := 0, true; killed; step++ {
			a.want(t, 7, firstByte, granted)
			b.want(t, 7, secondByte, granted)
			wait := a.beginWait(7, secondByte)
			time.Sleep(100 * time.Millisecond)
			m[0].life.limit(step)
			a.close(7)
			killed = m[0].reviveAfter(500 * time.Millisecond)
			b.want(t, 7, firstByte, granted)
			b.close(7)
			a.wantResult(t, wait, granted)
			b.want(t, 7, secondByte, tryAgain)
			a.close(7)
		}
	})
}

// A process is killed while it waits with an open file that has a lock and stays open in another process, so that no
// second close follows.
func TestErrors_KilledWaiterOfSharedOpenFile(t *testing.T) {
	inBothWays(t, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[0].process(101)
		a.want(t, 7, firstByte, granted)
		m[0].listLocks("1: OFDLCK ADVISORY  WRITE -1 fe:00:7 0 0\n")
		b.want(t, 7, secondByte, granted)
		wait := a.beginWait(7, secondByte)
		a.wantWaiting(t, wait)
		a.killWaiting(wait)
		b.close(7)
		b.want(t, 7, secondByte, granted)
	})
}

// A wait that was interrupted without quorum does not get the lock later.
func TestOrder_WaiterGoneWithoutQuorum(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
		a, killed, interrupted, other := m[0].process(100), m[0].process(101), m[0].process(102), m[1].process(100)
		share(t, m, 7)
		other.want(t, 7, firstByte, granted)
		wait := killed.beginWait(7, firstByte)
		signal, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		result := make(chan int32)
		go func() { result <- interrupted.lock(signal, 7, firstByte) }()
		killed.wantWaiting(t, wait)
		for _, s := range c.Config.Lock.Servers[:2] {
			c.KillServer(s)
		}
		killed.killWaiting(wait)
		if got := <-result; got != aborted {
			t.Fatalf("the interrupted wait: %d", got)
		}
		for _, s := range c.Config.Lock.Servers[:2] {
			c.StartServer(s)
		}
		time.Sleep(30 * time.Second)
		m[0].setDelay(50 * time.Millisecond)
		other.want(t, 7, ranges.NewSpan(0, 0, ranges.Nothing), granted)
		other.want(t, 7, firstByte, granted)
		a.want(t, 7, firstByte, tryAgain)
	})
}
