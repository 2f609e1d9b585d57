package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// selector is the environment variable that only the overlay reads. It has the number of the active mutant, counted from 1, or
// the path of a file. With a path no mutant is active, and the file gets the number of each one that would have made a difference.
const selector = "GULM_MUTANT"

// switchSource is added to each package that has mutants.
const switchSource = `package %s

import (
	mutantCmp "cmp"
	mutantOS "os"
	mutantStrconv "strconv"
	mutantAtomic "sync/atomic"
)

var (
	mutantSelector  = mutantOS.Getenv(%q)
	mutantActive, _ = mutantStrconv.Atoi(mutantSelector)
	mutantReached   [%d]mutantAtomic.Bool
)

func mutantOn(number int) bool {
	if mutantActive == 0 && !mutantReached[number].Swap(true) {
		if f, err := mutantOS.OpenFile(mutantSelector, mutantOS.O_WRONLY|mutantOS.O_APPEND, 0); err == nil {
			f.WriteString(mutantStrconv.Itoa(number) + "\n")
			f.Close()
		}
	}
	return mutantActive == number
}

func mutantForce(number int, forced, value bool) bool {
	if value != forced && mutantOn(number) {
		return forced
	}
	return value
}

func mutant_min[T mutantCmp.Ordered](numbers map[int]int, values ...T) T { return mutantLimit(numbers, -1, values) }
func mutant_max[T mutantCmp.Ordered](numbers map[int]int, values ...T) T { return mutantLimit(numbers, 1, values) }

func mutantLimit[T mutantCmp.Ordered](numbers map[int]int, sign int, values []T) T {
	best, second := 0, 1
	for i := 1; i < len(values); i++ {
		if mutantCmp.Compare(values[i], values[best]) == sign {
			best, second = i, best
		} else if mutantCmp.Compare(values[i], values[second]) == sign {
			second = i
		}
	}
	if values[best] != values[second] && numbers[best] != 0 && mutantOn(numbers[best]) {
		return values[second]
	}
	return values[best]
}
`

// writeOverlay writes a build overlay with all mutants into dir, and returns its path. One build serves all of them,
// since compiling takes much longer than their tests. A mutant's number is its index plus 1.
func writeOverlay(dir string, mutants []*mutant) (string, error) {
	byFile := map[string]map[int]*mutant{}
	for i, m := range mutants {
		if byFile[m.file] == nil {
			byFile[m.file] = map[int]*mutant{}
		}
		byFile[m.file][i+1] = m
	}
	sources := map[string]string{}
	for file, numbered := range byFile {
		source, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		sources[file] = insert(string(source), insertionsFor(numbered))
		parsed, err := parser.ParseFile(token.NewFileSet(), file, sources[file], parser.SkipObjectResolution)
		if err != nil {
			return "", fmt.Errorf("a mutant is not valid Go: %w", err)
		}
		sources[filepath.Join(filepath.Dir(file), "active_mutant.go")] = fmt.Sprintf(switchSource, parsed.Name.Name, selector, len(mutants)+1)
	}
	replace := map[string]string{}
	for file, source := range sources {
		replace[file] = filepath.Join(dir, strings.ReplaceAll(file, "/", "+"))
		if err := os.WriteFile(replace[file], []byte(source), 0o600); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, data, 0o600)
}

// insertion is text for an offset of the original source. Mutants only insert, so they can be nested, and lines keep their numbers.
type insertion struct {
	offset int
	// rank orders the insertions at one offset, so that they nest.
	rank int
	text string
}

func insertionsFor(numbered map[int]*mutant) []insertion {
	var all []insertion
	limits := map[int][]string{} // by the offset of the call
	for number, m := range numbered {
		// A statement encloses an expression of the same length, and each encloses shorter code.
		size := 2 * (m.end - m.start)
		switch m.kind {
		case dropLimit:
			limits[m.call] = append(limits[m.call], fmt.Sprintf("%d: %d", m.operand, number))
		case dropStatement:
			all = append(all, insertion{m.start, -size - 1, fmt.Sprintf("if !mutantOn(%d) { ", number)}, insertion{m.end, size + 1, " }"})
		case forceTrue, forceFalse:
			all = append(all, insertion{m.start, -size, fmt.Sprintf("mutantForce(%d, %t, ", number, m.kind == forceTrue)}, insertion{m.end, size, ")"})
		}
	}
	for call, numbers := range limits {
		slices.Sort(numbers)
		all = append(all, insertion{call, 0, "mutant_"},
			insertion{call + len("min("), -1 << 30, "map[int]int{" + strings.Join(numbers, ", ") + "}, "})
	}
	return all
}

func insert(source string, insertions []insertion) string {
	// The text breaks ties, so that the same mutants give the same source, which the build cache then has.
	slices.SortFunc(insertions, func(a, b insertion) int {
		return cmp.Or(cmp.Compare(a.offset, b.offset), cmp.Compare(a.rank, b.rank), strings.Compare(a.text, b.text))
	})
	var out strings.Builder
	copied := 0
	for _, in := range insertions {
		out.WriteString(source[copied:in.offset] + in.text)
		copied = in.offset
	}
	return out.String() + source[copied:]
}
