package byterange

import (
	"fmt"
	"runtime"
	"testing"
)

const many = 100_000

// bench calls a table and expects what it is told to.
type bench struct {
	testing.TB
	*Table
	at Step
}

func newBench(b testing.TB) *bench { return &bench{b, &Table{}, Step{Room: -1}} }

var benchFile = File{Lockspace: 1, Name: []byte("file")}

func (b *bench) lock(session, start, end uint64, kind Kind, want Outcome) {
	b.Helper()
	req := Request{Owner: Owner{Session: session, Number: 1}, File: benchFile, Span: Span{start, end, kind}, Wait: want == Queued, ID: 1}
	if r := b.Lock(&b.at, req); r.Outcome != want {
		b.Fatalf("%+v: %+v", req, r)
	}
}

func (b *bench) unlock(session, start, end uint64, grants int) {
	b.Helper()
	b.at.Grants = b.at.Grants[:0]
	b.Unlock(&b.at, Owner{Session: session, Number: 1}, benchFile, start, end)
	if len(b.at.Grants) != grants {
		b.Fatalf("%d grants, want %d", len(b.at.Grants), grants)
	}
}

// benchRanges returns a table in which one owner each of two sessions holds every other of n
// ranges of one file.
func benchRanges(t testing.TB, n int) *bench {
	b := newBench(t)
	for i := range uint64(n) {
		b.lock(1+i%2, 10*i, 10*i+4, Write, Granted)
	}
	return b
}

// BenchmarkPair locks and unlocks a range of a file that has none, or 100,000 others.
func BenchmarkPair(tb *testing.B) {
	for _, n := range []int{0, many} {
		tb.Run(fmt.Sprint("ranges=", n), func(tb *testing.B) {
			b := benchRanges(tb, n)
			tb.ReportAllocs()
			for i := uint64(0); tb.Loop(); i++ {
				start := 10*(i*7919%many) + 6
				b.lock(3, start, start+1, Write, Granted)
				b.unlock(3, start, start+1, 0)
			}
		})
	}
}

// BenchmarkSplit unlocks the middle of one of 100,000 ranges and locks it again.
func BenchmarkSplit(tb *testing.B) {
	b := benchRanges(tb, many)
	tb.ReportAllocs()
	for i := uint64(0); tb.Loop(); i++ {
		n := i * 7919 % many
		b.unlock(1+n%2, 10*n+2, 10*n+2, 0)
		b.lock(1+n%2, 10*n+2, 10*n+2, Write, Granted)
	}
}

// BenchmarkTest asks what blocks one of 100,000 ranges.
func BenchmarkTest(tb *testing.B) {
	b := benchRanges(tb, many)
	tb.ReportAllocs()
	for i := uint64(0); tb.Loop(); i++ {
		start := 10 * (i * 7919 % many)
		if found, _ := b.Test(Owner{Session: 3}, benchFile, Span{start, start + 5, Read}, Page{}); len(found) != 1 {
			tb.Fatalf("%+v", found)
		}
	}
}

// BenchmarkClose closes a session with 100,000 ranges of one file: alone there, or beside as many
// of another.
func BenchmarkClose(tb *testing.B) {
	for others, name := range []string{"alone", "beside"} {
		tb.Run(name, func(tb *testing.B) {
			for tb.Loop() {
				tb.StopTimer()
				b := newBench(tb)
				for i := range uint64(many) {
					b.lock(1, 10*i, 10*i+4, Write, Granted)
					if others > 0 {
						b.lock(2, 10*i+5, 10*i+9, Write, Granted)
					}
				}
				tb.StartTimer()
				b.Close(&b.at, 1, nil)
			}
			tb.ReportMetric(float64(tb.Elapsed().Nanoseconds())/float64(tb.N)/many, "ns/range")
		})
	}
}

// BenchmarkReplace turns 100,000 ranges of one owner into one, which is unlocked.
func BenchmarkReplace(tb *testing.B) {
	for tb.Loop() {
		tb.StopTimer()
		b := newBench(tb)
		for i := range uint64(many) {
			b.lock(1, 10*i, 10*i+4, Read, Granted)
		}
		tb.StartTimer()
		b.lock(1, 0, Max, Write, Granted)
		b.unlock(1, 0, Max, 0)
	}
}

// BenchmarkWaiters hands on one of 10,000 ranges, for each of which one request waits, and
// queues again.
func BenchmarkWaiters(tb *testing.B) {
	const waiters = 10_000
	b := newBench(tb)
	for i := range uint64(waiters) {
		b.lock(10+i, 10*i, 10*i+9, Write, Granted)
	}
	for i := range uint64(waiters) {
		b.lock(10+waiters+i, 10*i, 10*i+9, Write, Queued)
	}
	tb.ReportAllocs()
	for i := uint64(0); tb.Loop(); i++ {
		n := i % waiters
		holder := 10 + n
		if i/waiters%2 == 1 {
			holder += waiters
		}
		b.unlock(holder, 10*n, 10*n+9, 1)
		b.lock(holder, 10*n, 10*n+9, Write, Queued)
	}
}

// BenchmarkHandOff passes one range around 10,000 owners that all want it, or each one byte more
// than the one before.
func BenchmarkHandOff(tb *testing.B) {
	const owners = 10_000
	for more, name := range []string{"same", "growing"} {
		tb.Run(name, func(tb *testing.B) {
			b := newBench(tb)
			end := func(s uint64) uint64 { return 9 + s*uint64(more) }
			b.lock(1, 0, end(0), Write, Granted)
			for s := range uint64(owners - 1) {
				b.lock(s+2, 0, end(s+1), Write, Queued)
			}
			tb.ReportAllocs()
			for i := uint64(0); tb.Loop(); i++ {
				s := i % owners
				b.unlock(s+1, 0, end(s), 1)
				b.lock(s+1, 0, end(s), Write, Queued)
			}
		})
	}
}

// BenchmarkReaders lets 10,000 readers wait for one writer, and then go one by one while 10,000
// writers wait.
func BenchmarkReaders(tb *testing.B) {
	const each = 10_000
	for tb.Loop() {
		b := newBench(tb)
		b.lock(1, 0, 9, Write, Granted)
		for s := range uint64(each) {
			b.lock(s+2, 0, 9, Read, Queued)
		}
		for s := range uint64(each) {
			b.lock(s+2+each, 0, 9, Write, Queued)
		}
		b.unlock(1, 0, 9, each)
		for s := range uint64(each - 1) {
			b.unlock(s+2, 0, 9, 0)
		}
		b.unlock(each+1, 0, 9, 1)
	}
	tb.ReportMetric(float64(tb.Elapsed().Nanoseconds())/float64(tb.N)/(5*each), "ns/request")
}

// BenchmarkAround locks and unlocks a byte while 10,000 requests for the whole file wait for
// another one.
func BenchmarkAround(tb *testing.B) {
	b := newBench(tb)
	b.lock(1, 100, 100, Write, Granted)
	for s := range uint64(10_000) {
		b.lock(s+2, 0, Max, Write, Queued)
	}
	for tb.Loop() {
		b.lock(1_000_000, 5, 5, Write, Granted)
		b.unlock(1_000_000, 5, 5, 0)
	}
}

// BenchmarkDeadlock refuses the last of 1,000 owners, each of which holds one range and waits for
// the next one's.
func BenchmarkDeadlock(tb *testing.B) {
	const owners = 1000
	b := newBench(tb)
	for i := range uint64(owners) {
		b.lock(1+i, 10*i, 10*i, Write, Granted)
	}
	for i := range uint64(owners - 1) {
		b.lock(1+i, 10*(i+1), 10*(i+1), Write, Queued)
	}
	tb.ReportAllocs()
	for tb.Loop() {
		req := Request{Owner: Owner{Session: owners, Number: 1}, File: benchFile, Span: Span{Kind: Write}, Wait: true, ID: 1}
		if r := b.Lock(&b.at, req); r.Outcome != Refused {
			tb.Fatalf("%+v", r)
		}
	}
}

// BenchmarkTable tells what 100,000 ranges cost.
func BenchmarkTable(tb *testing.B) {
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	tb.Run("memory", func(tb *testing.B) {
		for tb.Loop() {
			before := heap()
			b := benchRanges(tb, many)
			tb.ReportMetric(float64(heap()-before)/many, "B/range")
			runtime.KeepAlive(b)
		}
	})
	b := benchRanges(tb, many)
	tb.Run("clone", func(tb *testing.B) {
		for tb.Loop() {
			runtime.KeepAlive(b.Clone())
		}
	})
	tb.Run("walk", func(tb *testing.B) {
		for tb.Loop() {
			for range b.Walk() {
			}
		}
	})
	tb.Run("restore", func(tb *testing.B) {
		for tb.Loop() {
			if _, err := restore(imageOf(b.Table), b.at.Token); err != nil {
				tb.Fatal(err)
			}
		}
	})
}
