package link

import (
	"flag"
	"testing"
)

func TestMain(m *testing.M) {
	// The parallel tests wait for the timers of TCP, and need no CPU. The command line still wins.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	m.Run()
}
