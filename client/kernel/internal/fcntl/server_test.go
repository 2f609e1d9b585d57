package fcntl

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

func (p *process) want(t *testing.T, file uint64, s ranges.Span, want int32) {
	t.Helper()
	if got := p.try(file, s); got != want {
		t.Fatalf("process %d of node %d requests %v: %d, want %d", p.pid, p.node, s, got, want)
	}
}

// TestServer_betweenNodes: locks conflict, F_GETLK names the process that has one, waiting requests are granted or
// canceled.
func TestServer_betweenNodes(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b, c := m[0].process(100), m[0].process(101), m[1].process(100)
		a.want(t, 7, ranges.NewSpan(0, 99, ranges.Write), granted)
		b.want(t, 7, ranges.NewSpan(50, 50, ranges.Read), tryAgain)
		c.want(t, 7, ranges.NewSpan(50, 50, ranges.Read), tryAgain)
		c.want(t, 8, ranges.NewSpan(50, 50, ranges.Write), granted)
		for _, x := range []struct {
			by  *process
			pid int32
		}{{b, 100}, {c, -100}, {a, 0}} {
			found, pid, err := x.by.test(7, ranges.NewSpan(90, 200, ranges.Read))
			if want := ranges.NewSpan(0, 99, ranges.Write); err != nil || pid != x.pid || pid != 0 && found != want {
				t.Fatalf("node %d sees %v of process %d: %v", x.by.node, found, pid, err)
			}
		}

		results := make(chan int32)
		go func() { results <- c.lock(t.Context(), 7, ranges.NewSpan(10, 19, ranges.Read)) }()
		synctest.Wait()
		a.want(t, 7, ranges.NewSpan(0, 9, ranges.Nothing), granted)
		a.want(t, 7, ranges.NewSpan(10, 99, ranges.Read), granted)
		if got := <-results; got != granted {
			t.Fatalf("got %d", got)
		}
		a.want(t, 7, ranges.NewSpan(10, 19, ranges.Write), tryAgain)
		interrupted, interrupt := context.WithCancel(t.Context())
		go func() { results <- a.lock(interrupted, 7, ranges.NewSpan(10, 19, ranges.Write)) }()
		time.Sleep(time.Second)
		interrupt()
		if got := <-results; got != aborted {
			t.Fatalf("got %d", got)
		}
		c.close(7)
		time.Sleep(time.Second)
		b.want(t, 7, ranges.NewSpan(0, 99, ranges.Write), tryAgain) // a still reads
		a.close(7)
		time.Sleep(time.Second)
		b.want(t, 7, ranges.NewSpan(0, 99, ranges.Write), granted)
	})
}

// TestServer_CanceledWhileItWeakens: a process that waits for less than it holds is interrupted. It has got that then.
func TestServer_CanceledWhileItWeakens(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		a.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
		for interrupt := range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(interrupt)*time.Millisecond)
			got := a.lock(ctx, 7, ranges.NewSpan(0, 9, ranges.Read))
			cancel()
			time.Sleep(time.Second)
			if other := b.try(7, ranges.NewSpan(0, 9, ranges.Read)); got == granted && other != granted || got == aborted && other != tryAgain {
				t.Fatalf("after %d ms: %d, and %d for another node", interrupt, got, other)
			}
			b.want(t, 7, ranges.NewSpan(0, 9, ranges.Nothing), granted)
			a.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
		}
	})
}

// TestServer_WithoutQuorum: calls end, and what they have given up is free when the lock servers answer again.
func TestServer_WithoutQuorum(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
		a, b, other := m[0].process(100), m[0].process(101), m[1].process(100)
		for file := range uint64(3) {
			a.want(t, file, ranges.NewSpan(0, 9, ranges.Write), granted)
			other.want(t, file, ranges.NewSpan(99, 99, ranges.Write), granted) // or the node would serve it by itself
			other.want(t, file, ranges.NewSpan(99, 99, ranges.Nothing), granted)
		}
		servers := c.Config.Lock.Servers[:2]
		for _, s := range servers {
			c.KillServer(s)
		}
		began := time.Now()
		b.want(t, 0, ranges.NewSpan(20, 29, ranges.Write), noLock)
		if took := time.Since(began); took < 5*time.Second || took > 6*time.Second {
			t.Errorf("the call ends after %v", took)
		}
		began = time.Now()
		if _, _, err := b.test(0, ranges.NewSpan(0, 9, ranges.Read)); err == nil {
			t.Error("F_GETLK has a result")
		}
		a.want(t, 0, ranges.NewSpan(0, 4, ranges.Nothing), granted)
		a.want(t, 1, ranges.NewSpan(0, 9, ranges.Read), granted)
		a.want(t, 1, ranges.NewSpan(0, 20, ranges.Read), noLock)
		a.close(2)
		if took := time.Since(began); took > time.Second {
			t.Errorf("later calls end after %v", took)
		}

		for _, s := range servers {
			c.StartServer(s)
		}
		time.Sleep(30 * time.Second)
		other.want(t, 0, ranges.NewSpan(5, 5, ranges.Read), tryAgain)
		other.want(t, 0, ranges.NewSpan(0, 4, ranges.Write), granted)
		other.want(t, 0, ranges.NewSpan(10, 29, ranges.Write), granted)
		other.want(t, 1, ranges.NewSpan(0, 9, ranges.Read), granted)
		other.want(t, 1, ranges.NewSpan(10, 20, ranges.Write), granted)
		other.want(t, 2, ranges.NewSpan(0, ranges.Everything.End, ranges.Write), granted)
	})
}

// TestServer_KilledWhileServing: what a node has served by itself outlives its daemon, also for others that ask meanwhile.
func TestServer_KilledWhileServing(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b, other := m[0].process(100), m[0].process(101), m[1].process(100)
		a.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
		b.want(t, 7, ranges.NewSpan(10, 19, ranges.Read), granted)
		b.want(t, 8, ranges.NewSpan(0, 9, ranges.Write), granted)
		b.want(t, 8, ranges.NewSpan(0, 9, ranges.Nothing), granted)
		m[0].life.limit(0)
		<-m[0].ended
		other.want(t, 7, ranges.NewSpan(5, 5, ranges.Read), tryAgain)
		m[0].start()
		time.Sleep(time.Second)
		other.want(t, 7, ranges.NewSpan(5, 5, ranges.Read), tryAgain)
		other.want(t, 7, ranges.NewSpan(10, 19, ranges.Write), tryAgain)
		other.want(t, 7, ranges.NewSpan(10, 99, ranges.Read), granted)
		other.want(t, 8, ranges.NewSpan(0, 9, ranges.Write), granted)
		a.want(t, 7, ranges.NewSpan(0, 9, ranges.Nothing), granted)
		other.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
	})
}

// TestServer_RestartedSlowly: a lock that is free is granted, although the node daemon that serves the file is away for a while.
func TestServer_RestartedSlowly(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, other := m[0].process(100), m[1].process(100)
		a.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
		m[0].life.limit(0)
		<-m[0].ended
		result := make(chan int32)
		go func() { result <- other.try(7, ranges.NewSpan(10, 19, ranges.Write)) }()
		time.Sleep(3 * time.Second)
		m[0].start()
		if got := <-result; got != granted {
			t.Errorf("got %d", got)
		}
	})
}

// TestServer_MountedAgain: what the kernel had locked before an unmount does not count any more, even if it has not said
// so.
func TestServer_MountedAgain(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		a.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
		m[0].withdraw()
		m[0].remount()
		b.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), granted)
		a.want(t, 7, ranges.NewSpan(0, 9, ranges.Write), tryAgain)
	})
}

// TestServer_ThreadsOfOneProcess: one thread waits for a lock while another one unlocks a part of the range. The first
// one has all of it in the end. The lock servers may hear of either first.
func TestServer_ThreadsOfOneProcess(t *testing.T) {
	inLightCluster(t, "", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[1].process(100)
		for try := range 40 {
			a.want(t, 7, ranges.NewSpan(0, 4, ranges.Read), granted)
			b.want(t, 7, ranges.NewSpan(5, 9, ranges.Write), granted)
			result := make(chan int32)
			go func() { result <- a.lock(t.Context(), 7, ranges.NewSpan(0, 9, ranges.Write)) }()
			time.Sleep(time.Second)
			unlock := a.send(a.request(opUnlock, 7, ranges.Span{End: 4}))
			time.Sleep(time.Duration(try%10) * time.Millisecond)
			b.want(t, 7, ranges.NewSpan(5, 9, ranges.Nothing), granted)
			a.await(unlock)
			if got := <-result; got != granted {
				t.Fatalf("got %d", got)
			}
			time.Sleep(time.Second)
			b.want(t, 7, ranges.NewSpan(0, 4, ranges.Read), tryAgain)
			a.want(t, 7, ranges.NewSpan(0, 9, ranges.Nothing), granted)
		}
	})
}

// TestServer_KilledAtEachStep: several processes lock and unlock at once when the node daemon is killed. Each gets its own
// answer, from this node daemon or the next one.
func TestServer_KilledAtEachStep(t *testing.T) {
	inLightCluster(t, "", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		other := m[1].process(100)
		for step := 0; m[0].kills == step; step++ {
			m[0].life.limit(step)
			for _, mode := range []ranges.Mode{ranges.Write, ranges.Read, ranges.Nothing} {
				var calls []*call
				for i := range uint32(3) {
					op := opLock
					if mode == ranges.Nothing {
						op = opUnlock
					}
					p := m[0].process(100 + i)
					calls = append(calls, p.send(p.request(op, uint64(i), ranges.NewSpan(0, 9, mode))))
				}
				time.Sleep(time.Second)
				if m[0].life.isDead() {
					<-m[0].ended
					m[0].kills++
					m[0].start()
				}
				for i, c := range calls {
					if got := m[0].await(c).result; got != granted {
						t.Fatalf("killed at step %d: process %d requests %v: %d", step, i, mode, got)
					}
				}

				result := tryAgain
				if mode == ranges.Nothing {
					result = granted
				}
				other.want(t, 0, ranges.NewSpan(0, 9, ranges.Write), result)
				other.want(t, 0, ranges.NewSpan(0, 9, ranges.Nothing), granted)
			}
		}
		t.Logf("killed at %d steps", m[0].kills)
	})
}
