package byterange

import (
	"math/rand/v2"
	"testing"

	"lock_gulmd/server/internal/state/reason"
)

// stepsOf returns how many records a call looks at.
func (b *bench) stepsOf(call func()) (steps int) {
	b.steps = &steps
	defer func() { b.steps = nil }()
	call()
	return steps
}

// withReads returns a table in which session 1 holds n read ranges, and that cuts searches short.
func withReads(t *testing.T, n uint64) *bench {
	b := newBench(t)
	b.at.SearchSteps = 16
	for i := range n {
		b.lock(1, 10*i, 10*i+4, Read, Granted)
	}
	return b
}

// Each case prepares a table of a size, and returns the request whose steps must not grow with that.
func TestRequests_StepsDoNotGrow(t *testing.T) {
	whole, one := Span{0, Max, Write}, Owner{Session: 1, Number: 1}
	queue := func(b *bench, n uint64, span func(i uint64) Span) {
		for i := range n {
			s := span(i)
			b.lock(10+i, s.Start, s.End, s.Kind, Queued)
		}
	}
	for name, prepare := range map[string]func(b *bench, n uint64) func(){
		"wait of a holder": func(b *bench, n uint64) func() {
			b.lock(2, 10*n, 10*n, Write, Granted)
			return func() { b.lock(2, 0, Max, Write, Queued) }
		},
		"wait behind an owner with many requests": func(b *bench, n uint64) func() {
			b.lock(2, 10*n, 10*n, Write, Granted)
			b.lock(3, 20*n, 30*n, Write, Granted)
			for i := range n {
				b.Lock(&b.at, Request{Owner: one, File: benchFile, Span: Span{20*n + i, 20*n + i, Write}, Wait: true, ID: 1 + i})
			}
			return func() { b.lock(2, 0, 0, Write, Queued) }
		},
		"try over the own ranges": func(b *bench, n uint64) func() {
			b.lock(2, 10*n, 10*n, Write, Granted)
			return func() { b.lock(1, 0, Max, Write, Refused) }
		},
		"last page": func(b *bench, n uint64) func() {
			return func() {
				if found, more := b.Test(Owner{Session: 2}, benchFile, whole, Page{After: Position{10 * (n - 4), n}, Limit: 8}); len(found) != 3 || more {
					b.Errorf("%+v, more: %v", found, more)
				}
			}
		},
		"unlock before requests for the whole file": func(b *bench, n uint64) func() {
			queue(b, n, func(uint64) Span { return whole })
			return func() { b.unlock(1, 0, 4, 0) }
		},
		"unlock within nested requests": func(b *bench, n uint64) func() {
			queue(b, n, func(i uint64) Span { return Span{5 * i, 10*n - 5*i + 20, Write} })
			return func() { b.unlock(1, 5*n, 5*n+4, 0) }
		},
		"unlock between short and long requests": func(b *bench, n uint64) func() {
			queue(b, n-1, func(i uint64) Span { return Span{10 * i, 10*i + i%2*10*n, Write} })
			return func() { b.unlock(1, 10*(n-1), Max, 0) }
		},
		"hand-off to the earliest, which starts last": func(b *bench, n uint64) func() {
			b.lock(2, 20*n, 20*n, Write, Granted)
			queue(b, n, func(i uint64) Span { return Span{20*n - i, 20 * n, Write} })
			return func() { b.unlock(2, 0, Max, 1) }
		},
		"close of a few scattered ranges": func(b *bench, n uint64) func() {
			for i := range uint64(8) {
				b.lock(2, 10*(i*n/8)+6, 10*(i*n/8)+6, Write, Granted)
			}
			queue(b, n, func(i uint64) Span { return Span{10 * i, 10 * i, Write} })
			return func() { b.Close(&b.at, 2, nil) }
		},
		"cancel": func(b *bench, n uint64) func() {
			queue(b, n, func(uint64) Span { return whole })
			return func() { b.Cancel(&b.at, 10, 1) }
		},
		"check of a cycle": func(b *bench, n uint64) func() {
			b.lock(1, 10*n, 10*n, Write, Granted)
			b.lock(2, 0, Max, Read, Queued)
			return func() {
				if by, _ := b.Blocks(one, b.Find(2, 1)); by.Start != 10*n {
					b.Errorf("blocked by %+v", by)
				}
			}
		},
	} {
		var steps [2]int
		for i, n := range []uint64{64, 4096} {
			b := withReads(t, n)
			steps[i] = b.stepsOf(prepare(b, n))
		}
		if steps[0] == 0 || steps[1] > 3*steps[0] { // the trees are twice as high
			t.Errorf("%s: %d steps, and %d in a table of 64 times the size", name, steps[0], steps[1])
		}
	}
}

func TestLock_QueuesOnlyWhatItCannotDecide(t *testing.T) {
	for reads, want := range map[uint64]Reply{4: {Reason: reason.Deadlock}, 100: {Outcome: Queued}} {
		b := withReads(t, reads)
		b.lock(2, 10*reads, 10*reads, Write, Granted)
		b.lock(1, 10*reads, 10*reads, Write, Queued)
		got := b.Lock(&b.at, Request{Owner: Owner{Session: 2, Number: 1}, File: benchFile, Span: Span{0, Max, Write}, Wait: true, ID: 1, NoVictim: true})
		cycles, complete := b.Clone().Deadlocks(1000)
		if got != want || !complete || (len(cycles) == 1) != (want.Outcome == Queued) {
			t.Fatalf("%d ranges: %+v, cycles %+v, complete: %v", reads, got, cycles, complete)
		}
		if len(cycles) == 1 && cycles[0][0].Wait != b.Find(2, 1) {
			t.Errorf("the request that has closed the cycle is not the victim: %+v", cycles)
		}
	}
}

func TestDeadlocks_StepsAreLinear(t *testing.T) {
	const reads, workers = 5000, 500
	for name, x := range map[string]struct {
		end    uint64 // of what the workers request
		cycles int
	}{"no deadlock": {10*reads - 1, 0}, "all upgrade": {Max, workers - 1}} {
		b := withReads(t, reads)
		for i := range uint64(workers) {
			b.lock(2+i, 10*reads, 10*reads, Read, Granted)
		}
		for i := range uint64(workers) {
			b.lock(2+i, 0, x.end, Write, Queued)
		}
		if cycles, complete := b.Deadlocks(reads + 64*workers); !complete || len(cycles) != x.cycles {
			t.Errorf("%s: %d cycles, complete: %v", name, len(cycles), complete)
		}
		if _, complete := b.Deadlocks(reads / 2); complete {
			t.Errorf("%s: the search is complete without a look at each range", name)
		}
	}
}

// Each reader closes a cycle through the same long chain. A list of all those cycles would be quadratic in the requests.
func TestDeadlocks_ListLongCyclesInPortions(t *testing.T) {
	const chain, readers = 500, 500
	b := newBench(t)
	b.at.SearchSteps = 16
	for i := range uint64(chain) {
		b.lock(1+i, i, i, Write, Granted)
	}
	for i := range uint64(readers) {
		b.lock(1+chain+i, chain, chain, Read, Granted)
	}
	for i := range uint64(chain) {
		b.lock(1+i, i+1, i+1, Write, Queued)
	}
	for i := range uint64(readers) {
		b.lock(1+chain+i, 0, 0, Write, Queued)
	}

	denied := 0
	for complete := false; !complete; {
		var cycles [][]Link
		if cycles, complete = b.Deadlocks(1 << 22); len(cycles)*chain > mostLinks+chain || len(cycles) == 0 && !complete {
			t.Fatalf("%d cycles, complete: %v", len(cycles), complete)
		}
		for _, cycle := range cycles {
			victim := b.Request(cycle[0].Wait)
			denied += b.Cancel(&b.at, victim.Owner.Session, victim.ID)
		}
	}
	if denied != readers {
		t.Errorf("%d requests were denied, want %d", denied, readers)
	}
}

// The denials of Deadlocks leave no cycle, as a search without a limit for each remaining request shows.
func TestDeadlocks_LeaveNoCycle(t *testing.T) {
	denied := 0
	for seed := range uint64(200) {
		random, b := rand.New(rand.NewPCG(seed, 0)), newBench(t)
		b.at.SearchSteps = 1
		for i := range uint64(70) {
			start := random.Uint64N(30)
			r := Request{
				Owner: Owner{Session: 1 + random.Uint64N(10)}, File: numbered(random.IntN(2)),
				Span: Span{start, start + random.Uint64N(1+i/4), Kind(random.IntN(2))}, Wait: i >= 40, ID: 1 + i,
			}
			if found, _ := b.Test(r.Owner, r.File, r.Span, Page{}); !r.Wait || len(found) > 0 { // no grant closes a cycle
				b.Lock(&b.at, r)
			}
		}
		cycles, _ := b.Clone().Deadlocks(1 << 20)
		for _, cycle := range cycles {
			for i, link := range cycle {
				next := b.Request(cycle[(i+1)%len(cycle)].Wait)
				if _, blocks := b.Blocks(next.Owner, link.Wait); !blocks || link.By.Owner != next.Owner {
					t.Fatalf("seed %d: %+v is no cycle", seed, cycle)
				}
			}
			victim := b.Request(cycle[0].Wait)
			denied += b.Cancel(&b.at, victim.Owner.Session, victim.ID)
		}
		for w := range b.Waits() {
			if b.findDeadlock(b.findOwner(b.Request(w).Owner), b.queryOf(uint32(w)), 0) != reason.None {
				t.Fatalf("seed %d: %+v is still in a deadlock", seed, b.Request(w))
			}
		}
	}
	if denied < 200 {
		t.Errorf("only %d requests were denied", denied)
	}
}
