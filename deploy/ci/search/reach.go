package main

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// simulator is the test that combines all kinds of fault.
const simulator = "TestSimulation_anySteps"

// pairSign is between the two kinds in the name of a pair. The greater name comes first.
const pairSign = " + "

// excusePrefix begins the name of an excuse.
const excusePrefix = "excused "

var (
	countsLine = regexp.MustCompile(`(?m) (?:sometimes|pairs): (.*)$`)
	oneCount   = regexp.MustCompile(` ?([^=]+)=(\d+)`)
)

// reach counts by name the steps, the pairs of steps and the outcomes that the simulator has reached.
type reach map[string]int

// add takes the counts from the output of one run.
func (r reach) add(output string) {
	for _, line := range countsLine.FindAllStringSubmatch(output, -1) {
		for _, count := range oneCount.FindAllStringSubmatch(line[1], -1) {
			n, _ := strconv.Atoi(count[2])
			r[count[1]] += n
		}
	}
}

func (r reach) print(out io.Writer) {
	if len(r) == 0 {
		return
	}
	fmt.Fprintln(out, "\nHow often the simulator has reached each step and outcome:")
	var kinds, excuses []string
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if a, b, isPair := strings.Cut(name, pairSign); isPair {
			kinds = append(kinds, a, b)
		} else if excuse, isExcuse := strings.CutPrefix(name, excusePrefix); isExcuse {
			excuses = append(excuses, fmt.Sprintf("%8d %s\n", r[name], excuse))
		} else {
			fmt.Fprintf(out, "%8d %s\n", r[name], name)
		}
	}
	slices.Sort(kinds)
	kinds = slices.Compact(kinds)
	fmt.Fprintln(out, "\nIn how many schedules each kind of step has met each kind above it:")
	for i, a := range kinds {
		fmt.Fprintf(out, "%30s", a)
		for _, b := range kinds[:i] {
			fmt.Fprintf(out, " %3d", r[a+pairSign+b])
		}
		fmt.Fprintln(out)
	}
	fmt.Fprint(out, "\nHow many machines have needed each excuse (cmd/internal/noded/sim_excuses_test.go):\n", strings.Join(excuses, ""))
}
