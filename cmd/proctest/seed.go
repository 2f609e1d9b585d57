package proctest

import (
	"os"
	"strconv"
	"testing"
)

// SeedVariable is the environment variable that replaces the fixed seeds of randomized tests.
const SeedVariable = "GULM_SEED"

// FirstSeed returns the first seed of a randomized test: GULM_SEED if it is set, and fixed otherwise, so that every
// run of the gate tries the same cases. The search runs each test that calls it with new seeds. A GULM_SEED that is not
// a decimal number fails the test.
func FirstSeed(t testing.TB, fixed uint64) uint64 {
	t.Helper()
	if FixedSeeds() {
		return fixed
	}
	seed, err := strconv.ParseUint(os.Getenv(SeedVariable), 10, 64)
	if err != nil {
		t.Fatalf("%s: want a decimal number: %v", SeedVariable, err)
	}
	return seed
}

// FixedSeeds reports whether tests use their own seeds. Only then can a test require a rare case that it leaves to chance.
func FixedSeeds() bool { return os.Getenv(SeedVariable) == "" }
