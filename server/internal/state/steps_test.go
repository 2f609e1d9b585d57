// These tests hold thousands of locks, so a check of the whole state after each request would take many minutes.

//go:build !invariants

package state_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
)

// rangeShapes spread the ranges of a session: they return the file and the owner of range i.
var rangeShapes = map[string]func(i int) (file, owner int){
	"one file": func(int) (int, int) { return 0, 0 },
	"files":    func(i int) (int, int) { return i, 0 },
	"owners":   func(i int) (int, int) { return 0, i },
}

func nthRange(shape string, i int) state.Request {
	file, owner := rangeShapes[shape](i)
	return state.Request{
		Op: state.OpRangeLock, Lockspace: 1, Name: fmt.Append(nil, file), Mode: lock.EX, Flags: lock.NoQueue,
		Range: state.Range{Owner: uint64(owner), Start: uint64(2 * i), End: uint64(2 * i)},
	}
}

func nthLock(i int) state.Request {
	return state.Request{Op: state.OpLock, Lock: lock.ID(i + 1), Lockspace: 1, Name: fmt.Append(nil, i), Mode: lock.EX, Flags: lock.Persistent | lock.NoQueue}
}

// atLevel returns a cluster with the nodes a and b.
func atLevel(tb testing.TB, level uint32, limits state.Limits) (c *cluster, a, b uint64) {
	c = newCluster(tb, limits)
	c.must(state.RaiseLevel{Term: 1, Level: level})
	return c, c.enter("a"), c.enter("b")
}

// cpuOf applies a command without checks, and returns the CPU time of the process meanwhile.
func (c *cluster) cpuOf(command state.Command) time.Duration {
	before := processorTime()
	c.apply(command)
	return processorTime() - before
}

// askMany applies n requests, 100 in a log entry, and returns cpuOf the longest entry.
func (c *cluster) askMany(session uint64, n int, request func(i int) state.Request) (longest time.Duration) {
	for i := 0; i < n; {
		g := group(session, c.Applied(session))
		for ; i < n && len(g.Requests) < 100; i++ {
			r := request(i)
			r.Seq = g.Confirmed + uint64(len(g.Requests)) + 1
			g.Requests = append(g.Requests, r)
		}
		longest = max(longest, c.cpuOf(batch(g)))
	}
	return longest
}

func TestRelease_ManyRangesInSteps(t *testing.T) {
	const many = byterange.ReleaseStep + 300
	fence := func(c *cluster, _ uint64) { c.expire("a"); c.fence("a") }
	ask := func(r state.Request) func(*cluster, uint64) {
		r.Lockspace = 1
		return func(c *cluster, a uint64) { c.ask(a, r) }
	}
	for name, x := range map[string]struct {
		shape string
		end   func(c *cluster, a uint64)
	}{
		"fence":        {"one file", fence},
		"fence, files": {"files", fence},
		"logout":       {"owners", func(c *cluster, a uint64) { c.must(state.Logout{Session: a}) }},
		"leave":        {"owners", ask(state.Request{Op: state.OpLeave, Flags: state.LeaveForce})},
		"close":        {"one file", ask(state.Request{Op: state.OpRangeClose, Name: []byte("0")})},
		"close all":    {"files", ask(state.Request{Op: state.OpRangeClose})},
		"unlock":       {"one file", ask(state.Request{Op: state.OpRangeUnlock, Name: []byte("0"), Range: state.Range{End: byterange.Max}})},
		"drop": {"files", func(c *cluster, a uint64) {
			ask(state.Request{Op: state.OpWithdraw, Name: []byte{0xff}})(c, a)
			ask(state.Request{Op: state.OpDrop})(c, a)
		}},
	} {
		for level := uint32(2); level <= 3; level++ {
			t.Run(fmt.Sprint(name, " ", level), func(t *testing.T) {
				c, a, b := atLevel(t, level, state.Limits{})
				c.askMany(a, many, func(i int) state.Request { return nthRange(x.shape, i) })
				waiter := nthRange(x.shape, many-1)
				waiter.Flags, waiter.Lock = 0, 1
				c.ask(b, waiter)
				c.apply(state.BeginTerm{Term: 1, Server: "s1", Limits: state.Limits{Locks: 100}}) // what is due does not count
				x.end(c, a)
				left := c.Locks().Releasing()
				if level == 2 && left != 0 || level == 3 && left < many-byterange.ReleaseStep {
					t.Fatalf("%d ranges are left for further steps", left)
				}
				if again, err := reread(c.State); err != nil || again.Locks().Releasing() != left {
					t.Fatalf("a snapshot does not have the %d ranges that are left: %v", left, err)
				}
				for i, op := range []state.Op{state.OpRangeLock, state.OpRangeTest} {
					try := nthRange(x.shape, many-2-i)
					if try.Op = op; op == state.OpRangeTest {
						try.Flags = 0
					}
					if r := c.ask(b, try); r.Outcome != lock.Granted {
						t.Errorf("operation %d between steps: %+v", op, r)
					}
				}
				for range 2 {
					left = c.Locks().Releasing()
					if c.must(state.ContinueRelease{}); c.Locks().Releasing() != max(0, left-byterange.ReleaseStep) {
						t.Errorf("a step leaves %d of %d ranges", c.Locks().Releasing(), left)
					}
				}
				if n := c.Locks().Counts().Ranges; n.Ranges != 2 || n.Waiting != 0 || len(c.Retained().All()) != 0 {
					t.Errorf("in the end: %+v, entries %+v", n, c.Retained().All())
				}
			})
		}
	}
}

func TestRelease_StepsKeepOtherRanges(t *testing.T) {
	const many = byterange.ReleaseStep + 2
	nth := func(i int) state.Request { return nthRange("one file", i) }
	for kept, unlocked := range map[int]state.Range{0: {Start: 1, End: byterange.Max}, many - 1: {End: 2*many - 3}, many: {End: byterange.Max}} {
		c, a, b := atLevel(t, 3, state.Limits{})
		c.ask(c.enter("failed"), nth(many))
		c.expire("failed")
		c.askMany(a, many, nth)
		c.ask(a, state.Request{Op: state.OpRangeUnlock, Lockspace: 1, Name: []byte("0"), Range: unlocked})
		for range 3 {
			if held, free := c.ask(b, nth(kept)), c.ask(b, nth(5)); held.Reason != reason.TryFailed || free.Outcome != lock.Granted {
				t.Fatalf("range %d: %+v, an unlocked one: %+v", kept, held, free)
			}
			c.must(state.ContinueRelease{})
		}
	}
}

func TestRelease_NewDelegateLeavesStepsAlone(t *testing.T) {
	c, a, b := atLevel(t, 3, state.Limits{})
	c.askMany(a, byterange.ReleaseStep+10, func(i int) state.Request { return nthRange("one file", i) })
	c.must(state.Logout{Session: a})
	c.ask(b, lockOn(ranges.Delegation("0"), lock.EX))
	if r := c.ask(b, testOfFile()); r.Reason != reason.TryFailed || c.Locks().Releasing() != 10 {
		t.Errorf("between steps: %+v, with %d ranges left", r, c.Locks().Releasing())
	}
	c.must(state.ContinueRelease{})
	if r := c.ask(b, testOfFile()); r.Outcome != lock.Granted {
		t.Errorf("after the last step: %+v", r)
	}
}

func testOfFile() state.Request {
	return state.Request{Op: state.OpRangeTest, Lockspace: 1, Name: []byte("0"), Mode: lock.EX, Range: state.Range{End: byterange.Max}}
}

func TestPurge_ManyOrphansInSteps(t *testing.T) {
	const many = 5000
	for level, left := range map[uint32]int{2: 0, 3: many - 4096} {
		c, a, b := atLevel(t, level, state.Limits{})
		c.askMany(a, many, nthLock)
		c.ask(b, nthLock(many))
		c.must(state.Logout{Session: a})
		c.must(state.Logout{Session: b})
		if r := c.ask(c.enter("a"), state.Request{Op: state.OpPurge}); r.Number != many || c.Locks().Releasing() != left {
			t.Errorf("level %d: %d purged, %d left for further steps", level, r.Number, c.Locks().Releasing())
		}
		if c.must(state.ContinueRelease{}); c.Locks().Counts().Locks != 1 {
			t.Errorf("level %d: %d locks remain, want that of the other node", level, c.Locks().Counts().Locks)
		}
	}
}

// A purge in steps invalidates nothing itself. It relies on the rise to level 3 for older orphans.
func TestPurge_InvalidatesValuesOfOlderOrphans(t *testing.T) {
	for _, many := range []int{2, 5000} {
		c, a, b := atLevel(t, 2, state.Limits{})
		modes := []lock.Mode{lock.EX, lock.PR}
		c.askMany(a, many, func(i int) state.Request {
			r := nthLock(i)
			r.Mode, r.Flags = modes[i%2], r.Flags|lock.ValBlk
			return r
		})
		c.askMany(b, 2, func(i int) state.Request {
			r := nthLock(i)
			r.Mode = lock.NL
			return r
		})
		c.must(state.Logout{Session: a})
		c.must(state.RaiseLevel{Term: 1, Level: 3})
		c.ask(c.enter("a"), state.Request{Op: state.OpPurge})
		c.must(state.ContinueRelease{})
		for i, want := range []lock.Status{lock.ValNotValid, 0} {
			r := c.ask(b, state.Request{Op: state.OpConvert, Lock: lock.ID(i + 1), Mode: lock.PR, Flags: lock.ValBlk})
			if r.Outcome != lock.Granted || r.Status != want {
				t.Errorf("%d orphans, after one in %v: %+v", many, modes[i], r)
			}
		}
	}
}

// BenchmarkLongestStep reports the CPU time of the longest log entry. Run it with -benchtime 1x.
func BenchmarkLongestStep(b *testing.B) {
	for shape := range rangeShapes {
		b.Run("1M ranges/"+shape, func(b *testing.B) {
			for b.Loop() {
				c, a, _ := atLevel(b, 3, state.Limits{})
				c.askMany(a, 1_000_000, func(i int) state.Request { return nthRange(shape, i) })
				runtime.GC()
				b.ReportMetric(c.cpuOf(state.Expire{Term: 1, NodeID: c.id("a"), Seen: c.next}).Seconds()*1000, "ms/expiry")
				longest := c.cpuOf(state.FenceSucceeded{Term: 1, NodeID: c.id("a")})
				for c.Locks().Releasing() > 0 {
					longest = max(longest, c.cpuOf(state.ContinueRelease{}))
				}
				b.ReportMetric(longest.Seconds()*1000, "ms/release-step")
			}
		})
	}
	b.Run("test over 1M due ranges", func(b *testing.B) {
		for b.Loop() {
			c, a, other := atLevel(b, 3, state.Limits{})
			c.askMany(a, 1_000_000, func(i int) state.Request { return nthRange("one file", i) })
			c.apply(state.Logout{Session: a})
			b.ReportMetric(c.askMany(other, 1, func(int) state.Request { return testOfFile() }).Seconds()*1000, "ms/entry")
		}
	})
	b.Run("4M locks", func(b *testing.B) {
		for b.Loop() {
			c, a, _ := atLevel(b, 3, state.Limits{})
			b.ReportMetric(c.askMany(a, 4_000_000, nthLock).Seconds()*1000, "ms/entry")
		}
	})
}
