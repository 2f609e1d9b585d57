// These tests hold thousands of locks, so a check of the whole table after each request would take minutes.

//go:build !invariants

package lock

import (
	"testing"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// crowdTest is a table with three sessions, whose locks are all on one resource.
type crowdTest struct {
	*Table
	*testing.T
	last ID
}

// ask makes n locks, and returns the ID of the last one.
func (c *crowdTest) ask(s Session, n int, mode Mode, flags Flags, want Outcome) ID {
	c.Helper()
	for range n {
		c.last++
		if r := c.Lock(s, LockRequest{ID: c.last, Lockspace: 1, Name: []byte("r"), Mode: mode, Flags: flags}); r.Outcome != want {
			c.Fatalf("%v with %#x: %+v", mode, flags, r)
		}
	}
	return c.last
}

// Each case prepares a crowd of a size, and returns the requests whose steps must not grow with that.
func TestCrowd_StepsDoNotGrow(t *testing.T) {
	for name, prepare := range map[string]func(c *crowdTest, n int) func(){
		"writer before readers without callbacks": func(c *crowdTest, n int) func() {
			c.ask(1, n, PR, NoCallbacks, Granted)
			return func() { c.Cancel(2, c.ask(2, 1, EX, 0, Queued)) }
		},
		"writer that retries after a new reader": func(c *crowdTest, n int) func() {
			c.ask(1, n, PR, 0, Granted)
			c.Cancel(2, c.ask(2, 1, EX, 0, Queued))
			c.ask(1, 1, PR, 0, Granted)
			return func() { c.ask(2, 1, EX, 0, Queued); c.ask(2, 1, EX, NoQueue|NoQueueBast, Refused) }
		},
		"cancelled conversion": func(c *crowdTest, n int) func() {
			id := c.ask(1, n, PR, 0, Granted)
			c.ask(2, n, EX, 0, Queued)
			return func() { c.Convert(1, ConvertRequest{ID: id, Mode: EX}); c.Cancel(1, id) }
		},
		"try against cached locks, then one in use": func(c *crowdTest, n int) func() {
			c.ask(1, n, PR, Cached, Granted)
			c.ask(1, 1, PR, 0, Granted)
			return func() { c.ask(2, 1, EX, NoQueue, Refused) }
		},
		"try without an answer": func(c *crowdTest, n int) func() {
			c.ask(1, n, NL, 0, Granted)
			c.ask(1, 1, EX, Cached, Granted)
			return func() { c.Deny(Denial{Session: 2, ID: c.ask(2, 1, PR, NoQueue, Queued), Reason: reason.TimedOut}) }
		},
		"answer to a try before many waiters": func(c *crowdTest, n int) func() {
			id := c.ask(1, 1, EX, Cached, Granted)
			c.ask(2, 1, PR, NoQueue, Queued)
			c.ask(3, n, EX, 0, Queued)
			return func() { c.InUse(1, id) }
		},
		"query": func(c *crowdTest, n int) func() {
			c.ask(1, n, CR, 0, Granted)
			c.ask(1, 1, PW, 0, Granted)
			return func() {
				if r := c.Query(2, QueryRequest{Lockspace: 1, Name: []byte("r"), Mode: PR}); len(r.Holders) != 1 {
					c.Errorf("%+v", r)
				}
			}
		},
		"search for an orphan": func(c *crowdTest, n int) func() {
			c.ask(1, n, PR, 0, Granted)
			c.ask(3, 1, PR, Persistent, Granted)
			c.Close(3)
			return func() { c.ask(2, 1, PR, Orphan, Refused) }
		},
		"lock while others are being released": func(c *crowdTest, n int) func() {
			c.ask(1, n, PR, 0, Granted)
			for i := range ID(releaseStep + 1) {
				c.Lock(3, LockRequest{ID: i + 1, Lockspace: 1, Name: []byte("other"), Mode: PR})
			}
			c.Close(3)
			return func() { c.ask(2, 1, EX, NoQueue, Refused) }
		},
		"readers beside a recovery that has passed a retained lock": func(c *crowdTest, n int) func() {
			c.ask(3, 1, EX, 0, Granted)
			c.Withdraw(3, 1, nil, retained.NoJournal)
			id := c.ask(1, n, PR, Recovery, Granted)
			return func() {
				c.ask(2, 1, CR, Recovery, Granted)
				c.Convert(1, ConvertRequest{ID: id, Mode: CR})
				c.Unlock(2, UnlockRequest{ID: c.last})
			}
		},
		"recovery behind many waiters": func(c *crowdTest, n int) func() {
			c.ask(1, n, NL, 0, Granted)
			id := c.ask(1, 1, PR, 0, Granted)
			c.ask(3, 1, PR, 0, Granted)
			c.Withdraw(3, 1, nil, retained.NoJournal)
			c.ask(1, n, EX, 0, Queued)
			return func() {
				recovery := c.ask(2, 1, EX, Recovery, Queued)
				c.Unlock(1, UnlockRequest{ID: id})
				if r := c.Cancel(2, recovery); r.Outcome != Granted {
					c.Errorf("the recovery: %+v", r)
				}
				c.Unlock(2, UnlockRequest{ID: recovery})
			}
		},
	} {
		var steps [2]int
		for i, n := range []int{2 * crowdSize, 50 * crowdSize} {
			c := &crowdTest{Table: opened(t, 3), T: t}
			c.SetLevel(byterange.BoundedLevel)
			requests := prepare(c, n)
			c.steps = &steps[i]
			requests()
			c.steps = nil
			if err := c.Check(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if steps[0] != steps[1] {
			t.Errorf("%s: %d steps, and %d in a crowd of 25 times the size", name, steps[0], steps[1])
		}
	}
}

func TestCrowd_IndexShrinksAndEnds(t *testing.T) {
	const n = 50 * crowdSize
	c := &crowdTest{Table: opened(t, 1), T: t}
	c.ask(1, n, PR, 0, Granted)
	for id := ID(1); id <= n; id++ {
		c.Unlock(1, UnlockRequest{ID: id})
		if x := c.crowds[1]; (x == nil) != (n-id <= crowdSize/2) || x != nil && len(x[QueueGranted].slots) > 16*(x.count()+crowdSize) {
			t.Fatalf("with %d locks left, the index is %+v", n-id, x)
		}
	}
}

// withRanges returns a table at a level in which session 1 has n read ranges, and a request of session 2 for all of them.
func withRanges(t *testing.T, level uint32, n uint64) (*Table, RangeRequest) {
	x := opened(t, 2)
	x.SetLevel(level)
	r := RangeRequest{Lockspace: 1, Name: []byte("f"), Owner: 1, Flags: NoQueue}
	for i := range n {
		r.Span = byterange.Span{Start: 2 * i, End: 2 * i}
		x.RangeLock(1, r)
	}
	r.ID, r.Flags, r.Span = 1, 0, byterange.Span{End: byterange.Max, Kind: byterange.Write}
	return x, r
}

func TestRangeLock_LongSearchIsLeftToTheMaster(t *testing.T) {
	for level, want := range map[uint32]Outcome{byterange.BoundedLevel - 1: Refused, byterange.BoundedLevel: Queued} {
		x, all := withRanges(t, level, 2*searchSteps)
		other := all
		other.Name, other.Flags = []byte("g"), NoDlckWt
		x.RangeLock(2, other)
		x.RangeLock(1, other)
		all.Flags = NoDlckWt
		if r := x.RangeLock(2, all); r.Outcome != want {
			t.Fatalf("level %d: %+v", level, r)
		}
		if want == Refused {
			continue
		}
		again, err := restored(x)
		if err != nil {
			t.Fatal(err)
		}
		cycles, complete := again.Deadlocks(1<<12, false)
		if !complete || len(cycles) != 1 {
			t.Fatalf("%+v, complete: %v", cycles, complete)
		}
		d, _ := cycles[0].Denial()
		earlier := d
		earlier.Session, earlier.Since = 1, 0
		if again.Deny(earlier) || d.Session != 2 || !again.Deny(d) {
			t.Errorf("only the request that has closed the cycle must be denied: %+v", d)
		}
	}
}

func TestDeadlocks_OverLocksAndALargeFile(t *testing.T) {
	const ranges, workers = 5000, 50
	x, all := withRanges(t, byterange.BoundedLevel, ranges)
	held := LockRequest{ID: 1000, Lockspace: 1, Name: []byte("r"), Mode: EX, WaitOptions: WaitOptions{Owner: 1}}
	x.Lock(2, held)
	for i := range uint64(workers) {
		all.ID, all.Owner = ID(1+i), 1+i
		x.RangeLock(2, all)
		x.Lock(1, LockRequest{ID: ID(1 + i), Lockspace: 1, Name: []byte{byte(i)}, Mode: EX, WaitOptions: WaitOptions{Owner: 100 + i}})
		x.Lock(2, LockRequest{ID: ID(2000 + i), Lockspace: 1, Name: []byte{byte(i)}, Mode: EX, WaitOptions: WaitOptions{Owner: 1 + i}})
	}
	x.Lock(1, held)
	if cycles, complete := x.Deadlocks(ranges, false); !complete || len(cycles) != 1 {
		t.Errorf("%d cycles, complete: %v", len(cycles), complete)
	}
}
