package statetest

import (
	"flag"
	"os"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// CheckProperty is rapid.Check with a seed and a number of cases, and without fail files. Rapid's flags and environment variables take
// precedence. They are global, so the test must not be parallel.
func CheckProperty(t *testing.T, seed uint64, checks int, prop func(*rapid.T)) {
	t.Helper()
	setDefault(t, "seed", strconv.FormatUint(max(seed, 1), 10)) // 0 would mean a random one
	setDefault(t, "checks", strconv.Itoa(checks))
	setDefault(t, "nofailfile", "true")
	rapid.Check(t, prop)
}

// setDefault sets an option of rapid until the test ends, unless the user has set it.
func setDefault(t *testing.T, option, value string) {
	t.Helper()
	f := flag.Lookup("rapid." + option)
	explicit := os.Getenv("RAPID_"+strings.ToUpper(option)) != ""
	flag.Visit(func(set *flag.Flag) { explicit = explicit || set == f })
	if explicit {
		return
	}
	// Unlike flag.Set, this does not make the flag look explicit to the next test.
	if err := f.Value.Set(value); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Value.Set(f.DefValue) })
}
