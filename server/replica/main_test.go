package replica

import (
	"flag"
	"runtime/debug"
	"testing"
)

// TestMain collects garbage less often, except for benchmarks: the heap is small, and each connection of raft allocates large buffers.
func TestMain(m *testing.M) {
	if flag.Parse(); flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400)
	}
	m.Run()
}
