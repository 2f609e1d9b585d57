package ci

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// The tests here hand each checker a fault on purpose. A rule that no longer
// catches its fault would otherwise pass unnoticed.

func TestCheckPure_planted(t *testing.T) {
	proctest.Gate(t)
	tests := []struct {
		name, source string
		want         string // part of the fault, "" for none
	}{
		{"time", `import "time"; func F() int64 { return time.Now().Unix() }`, "may not import time"},
		{"random", `import "math/rand/v2"; func F() int { return rand.Int() }`, "may not import math/rand/v2"},
		{"upward import", `import _ "` + modulePath + `/server/internal/state/codec"`, "may not import"},
		{"dot import", `import . "fmt"; func F() string { return Sprint(1) }`, "dot import"},
		{"go statement", `func F() { go F() }`, "go statement"},
		{"select", `func F() { select {} }`, "select statement"},
		{"channel type", `type T struct{ c chan int }`, "channel"},
		{"channel send", `func F(c chan<- int) { c <- 1 }`, "channel"},
		{"float type", `func F(x float64) {}`, "floating point"},
		{"float literal", `const half = 0.5`, "floating point"},
		{"float inferred", `import "math"; func F() bool { x := math.Sqrt(4); return x > 1 }`, "floating point"},
		{"complex", `func F() complex128 { return 1i }`, "floating point"},
		{"init", `func init() {}`, "init function"},
		{"method named init", `type T struct{}; func (T) init() {}`, ""},
		{"package variable", `var n int`, "package variable n"},
		{"package variable with a value", `var n = 3`, "package variable n"},
		{"package variable from a call", `func f() int { return 1 }; var n = [1]int{f()}`, "package variable n"},
		{"package variable by pointer", `var n = &struct{ x int }{1}`, "package variable n"},
		{"two package variables of one call", `func f() (int, int) { return 1, 2 }; var n, m = f()`, "package variable n"},
		{"table written to", `var t = [2]int{1, 2}; func F() { t[0] = 2 }`, "t is changed"},
		{"table counted up", `type s struct{ n int }; var t = s{}; func F() { t.n++ }`, "t is changed"},
		{"table whose address is taken", `var t = [2]int{}; func F() *int { return &t[0] }`, "t is changed"},
		{"table deleted from", `var t = map[int]int{}; func F() { delete(t, 1) }`, "t is changed"},
		{"range over a map", `func F(m map[int]int) { for range m {} }`, "range over a map"},
		{"range over a named map", `type M map[int]int; func F(m M) { for k := range m { _ = k } }`, "range over a map"},
		{"range over a generic map", `func F[M ~map[int]int](m M) { for k := range m { _ = k } }`, "range over a map"},
		{"maps.Keys unsorted", `import "maps"; func F(m map[int]int) { for range maps.Keys(m) {} }`, "outside slices.Sorted"},
		{"maps.Keys collected", `import ("maps"; "slices"); func F(m map[int]int) []int { return slices.Collect(maps.Keys(m)) }`, "outside slices.Sorted"},
		{"maps.All", `import "maps"; func F(m map[int]int) { for range maps.All(m) {} }`, "maps.All"},
		{"does not compile", `func F() { undefined() }`, "undefined"},

		{"maps.Keys sorted", `import ("maps"; "slices"); func F(m map[int]int) []int { return slices.Sorted(maps.Keys(m)) }`, ""},
		{"maps.Clone", `import "maps"; func F(m map[int]int) map[int]int { return maps.Clone(m) }`, ""},
		{"range over a slice", `func F(s []int) { for range s {} }`, ""},
		{"sentinel error", `import "errors"; var errX = errors.New("x")`, ""},
		{"table", `type mode uint8; var t = [...]mode{mode(1), 2}; var u = map[string][]int{"a": {1}}`, ""},
		{"assertion", `import "fmt"; type T int; func (T) String() string { return "" }; var _ fmt.Stringer = T(0)`, ""},
		{"local variable", `func F() int { var n int; n++; p := &n; return *p }`, ""},
	}
	imp := plantedImporter(t)
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			fset := token.NewFileSet()
			file, err := parseSource(fset, "server/internal/state/lock/planted.go", "planted.go", "package planted; "+test.source)
			if err != nil {
				t.Fatal(err)
			}
			expect(t, checkPure("planted", fset, []*ast.File{file.syntax}, imp), test.want)
		})
	}
}

// plantedImporter knows the packages that the planted sources import.
func plantedImporter(t *testing.T) types.Importer {
	t.Helper()
	imp, err := compiledImporter(theModule(t).root, token.NewFileSet(), "time", "math/rand/v2", "fmt", "math", "maps", "slices", "errors")
	if err != nil {
		t.Fatal(err)
	}
	return imp
}

// planted parses one source.
func planted(t *testing.T, name, source string) (*token.FileSet, sourceFile) {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parseSource(fset, name, name, source)
	if err != nil {
		t.Fatal(err)
	}
	return fset, file
}

// expect asserts that some fault contains want, or that there is none if want
// is empty.
func expect(t *testing.T, faults []string, want string) {
	t.Helper()
	switch {
	case want == "" && len(faults) > 0:
		t.Errorf("found a fault where there is none: %q", faults)
	case want != "" && !strings.Contains(strings.Join(faults, "\n"), want):
		t.Errorf("faults %q, want one with %q", faults, want)
	}
}
