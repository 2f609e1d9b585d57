package statetest

import (
	"runtime"
	"testing"
)

const (
	// farPast is how often WantFlatHeap goes past a limit.
	farPast = 50_000
	// heapNoise is less than 8 bytes for each of these times.
	heapNoise = 256 << 10
)

// WantFlatHeap calls refused many times, and fails if that returns false or the live heap grows. It measures the whole process, so the test
// must not be parallel.
func WantFlatHeap(t testing.TB, refused func(i int) bool) {
	t.Helper()
	before := liveHeap()
	for i := range farPast {
		if !refused(i) {
			t.Fatalf("attempt %d past the limit is not refused", i+1)
		}
	}
	if grown := liveHeap() - before; grown > heapNoise {
		t.Errorf("the heap has grown by %d bytes with %d attempts past the limit", grown, farPast)
	}
	runtime.KeepAlive(refused) // or what is tested would be collected with all that it has kept
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // the first one only moves the contents of pools aside
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
