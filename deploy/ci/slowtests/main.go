// Slowtests runs the tests that the default tier leaves to the gate: those of go test -tags e2e -short ./... that plain
// go test ./... does not run. It finds them in the source, so there is no list from which a test could be missing.
//
//	go run ./deploy/ci/slowtests [FLAG...]
//
// Run it in the top directory of the module. It passes its flags to go test.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "slowtests:", err)
		os.Exit(1)
	}
}

func run(flags []string) error {
	tests, err := findTests(".")
	if err != nil {
		return err
	}
	names, packages := selectSlow(tests)
	if len(names) == 0 {
		return errors.New("found no test: run it in the top directory of the module")
	}
	fmt.Fprintf(os.Stderr, "%d test names in %d packages\n", len(names), len(packages))

	// The gate has vetted these files already.
	args := []string{"test", "-tags=e2e", "-short", "-vet=off", "-timeout=15m", "-run=^(" + strings.Join(names, "|") + ")$"}
	cmd := exec.Command("go", slices.Concat(args, packages, flags)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w; to repeat a test: go test -tags e2e -short -run NAME ./PACKAGE", err)
	}
	return nil
}

// selectSlow returns the names of the gate's own tests, and their packages. Those with the most tests come first, so that
// the run does not end with one long package and idle CPUs.
func selectSlow(tests []test) (names, packages []string) {
	count := map[string]int{}
	for _, t := range tests {
		if t.tier == gateTier {
			names = append(names, t.name)
			count[t.pkg]++
		}
	}
	slices.Sort(names)
	packages = slices.SortedFunc(maps.Keys(count), func(a, b string) int { return cmp.Or(count[b]-count[a], cmp.Compare(a, b)) })
	return slices.Compact(names), packages
}
