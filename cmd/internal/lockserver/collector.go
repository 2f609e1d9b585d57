package lockserver

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// collectorRoom is by how many bytes the heap grows between two garbage collections, and largeRoom if it is large.
	collectorRoom, largeRoom = 64 << 20, 32 << 20
	// minGrowth and maxGrowth bound that in percent of what is in use.
	minGrowth, maxGrowth = 10, 1000
)

// paceCollector lets the heap grow by about that much between two garbage collections, from now on. By Go's default it
// may double, so a million locks would take their memory twice, and a server with few would collect all the
// time. Large heaps cost little to collect: locks have no pointers. An environment with GOGC decides itself.
func paceCollector() {
	if os.Getenv("GOGC") != "" {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	used := max(live[0].Value.Uint64(), 1)
	room := uint64(collectorRoom)
	if used > 2*collectorRoom {
		room = largeRoom
	}
	growth := room * 100 / used
	debug.SetGCPercent(int(min(max(growth, minGrowth), maxGrowth)))
	// This object is unreachable at once, so its cleanup follows the next collection.
	runtime.AddCleanup(new([64]byte), func(struct{}) { paceCollector() }, struct{}{})
}
