package lockserver

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"time"
)

// TestCollector_LargeHeapDoesNotDouble: much more than collectorRoom is in use, and the next collection comes long before as
// much again is.
func TestCollector_LargeHeapDoesNotDouble(t *testing.T) {
	t.Setenv("GOGC", "")
	paceCollector()
	held := make([]byte, 8*collectorRoom)
	defer runtime.KeepAlive(held)

	room := uint64(0)
	for range 1000 { // the pace changes a moment after the collection
		runtime.GC()
		sizes := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"}}
		metrics.Read(sizes)
		if room = sizes[0].Value.Uint64() - sizes[1].Value.Uint64(); room < 2*collectorRoom {
			return
		}
		time.Sleep(time.Millisecond)
	}
	t.Errorf("the heap may grow by %d MB", room>>20)
}
