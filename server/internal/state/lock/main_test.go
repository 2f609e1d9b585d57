package lock

import (
	"runtime/debug"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestMain(m *testing.M) {
	if !proctest.Full() { // at full size the heap is too large to collect less often
		debug.SetGCPercent(1600) // the tests discard thousands of small tables
	}
	m.Run()
}
