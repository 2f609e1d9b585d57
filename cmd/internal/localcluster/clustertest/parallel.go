package clustertest

import (
	"flag"
	"runtime/debug"
	"slices"
	"strconv"

	"lock_gulmd/cmd/proctest"
)

// IsLight reports whether a cluster leaves most of the CPU time to other tests. It does not with the race detector, or
// at the sizes of the end-to-end tier.
func IsLight() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && !proctest.EndToEnd && !slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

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
