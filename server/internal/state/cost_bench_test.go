package state_test

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// others is how many locks there are with which a command has nothing to do.
const others = 100_000

// withLocks returns a cluster whose node a has joined lockspace 1, and holds the others there.
func withLocks(b *testing.B) (c *cluster, a uint64) {
	c = newCluster(b, state.Limits{})
	a = c.enter("a")
	g := group(a, 0)
	for i := range others {
		g.Requests = append(g.Requests, state.Request{
			Seq: uint64(i) + 2, Op: state.OpLock, Lock: lock.ID(i + 1), Lockspace: 1, Name: fmt.Appendf(nil, "x%d", i), Mode: lock.EX,
		})
	}
	c.must(batch(g))
	return c, a
}

// apply applies a command without checking the state afterwards, which looks at each lock.
func (c *cluster) apply(command state.Command) state.Result {
	c.next++
	return c.Apply(c.next, 0, command)
}

// timed measures one command alone.
func (c *cluster) timed(b *testing.B, command state.Command) {
	b.StartTimer()
	c.apply(command)
	b.StopTimer()
}

// BenchmarkLogout measures the end of a session beside retained locks of another one, while a
// request for a recovery is queued that might pass them. It must not look at each of them.
func BenchmarkLogout(b *testing.B) {
	b.StopTimer()
	c, a := withLocks(b)
	c.ask(a, state.Request{Op: state.OpWithdraw, Lockspace: 1, Name: []byte("x")})
	c.ask(c.enter("b"), lockOn("y", lock.EX))
	recovery := lockOn("y", lock.EX)
	recovery.Flags = lock.Recovery
	if reply := c.ask(c.enter("c"), recovery); reply.Outcome != lock.Queued {
		b.Fatalf("the request for a recovery is answered with %+v", reply)
	}

	for range b.N {
		session := c.apply(login("d", "boot1", 1)).Login.Number
		c.timed(b, state.Logout{Session: session})
	}
}

// BenchmarkUnmount measures a report about a mount of a session that holds many locks. It must
// not look at each of them.
func BenchmarkUnmount(b *testing.B) {
	b.StopTimer()
	c, a := withLocks(b)
	other := c.enter("b")
	c.ask(other, state.Request{Op: state.OpMount, Lockspace: 1, Journals: 2})
	c.ask(other, state.Request{Op: state.OpMounted, Lockspace: 1})

	for range b.N {
		c.apply(batch(group(a, 0, state.Request{Seq: c.Applied(a) + 1, Op: state.OpMount, Lockspace: 1, Journals: 2})))
		c.timed(b, batch(group(a, 0, state.Request{Seq: c.Applied(a) + 1, Op: state.OpUnmount, Lockspace: 1})))
	}
}

// BenchmarkRelease measures the ends of a session with many locks. All other requests wait meanwhile.
func BenchmarkRelease(b *testing.B) {
	for name, end := range map[string]func(c *cluster, a uint64) state.Command{
		"logout": func(_ *cluster, a uint64) state.Command { return state.Logout{Session: a} },
		"expire": func(c *cluster, _ uint64) state.Command {
			return state.Expire{Term: 1, NodeID: c.id("a"), Seen: c.next}
		},
		"fence": func(c *cluster, _ uint64) state.Command {
			c.must(state.Expire{Term: 1, NodeID: c.id("a"), Seen: c.next})
			return state.FenceSucceeded{Term: 1, NodeID: c.id("a")}
		},
		"next": func(c *cluster, a uint64) state.Command {
			c.must(state.Logout{Session: a})
			return state.ContinueRelease{}
		},
	} {
		b.Run(name, func(b *testing.B) {
			b.StopTimer()
			for range b.N {
				c, a := withLocks(b)
				c.timed(b, end(c, a))
			}
		})
	}
}

// BenchmarkDrop measures the release of many locks on one name that a recovery has passed. The
// time must grow with their number and not with its square.
func BenchmarkDrop(b *testing.B) {
	for _, locks := range []int{1000, 16_000} {
		b.Run(fmt.Sprint(locks), func(b *testing.B) {
			b.StopTimer()
			for range b.N {
				c := newCluster(b, state.Limits{})
				holder, replayer := c.enter("a"), c.enter("b")
				g := group(holder, 0)
				for i := range locks {
					request := lockOn("x", lock.PR)
					request.Seq = uint64(i) + 2
					request.Lock = lock.ID(i + 1)
					g.Requests = append(g.Requests, request)
				}
				c.must(batch(g))
				c.ask(holder, state.Request{Op: state.OpWithdraw, Lockspace: 1, Name: []byte("x")})
				recovery := lockOn("x", lock.EX)
				recovery.Flags = lock.Recovery
				c.ask(replayer, recovery)

				c.timed(b, batch(group(replayer, 0, state.Request{Seq: c.Applied(replayer) + 1, Op: state.OpDrop, Lockspace: 1})))
			}
		})
	}
}
