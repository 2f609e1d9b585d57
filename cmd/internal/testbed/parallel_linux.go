package testbed

import (
	"flag"
	"strconv"

	"lock_gulmd/cmd/proctest"
)

// IsLight reports whether a cluster leaves most of the CPU time to other tests. It does not with the race detector, or
// at the sizes of the end-to-end tier.
func IsLight() bool { return !proctest.Full() && !proctest.Race() }

// SetParallel is for the TestMain of a package whose parallel tests mostly wait for real processes. It lets n of them run
// at once, or twice as many if IsLight. The flag -parallel takes precedence.
func SetParallel(n int) {
	if IsLight() {
		n *= 2
	}
	if err := flag.Set("test.parallel", strconv.Itoa(n)); err != nil {
		panic(err)
	}
}
