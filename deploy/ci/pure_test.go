//go:build e2e

package ci

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// purePackages make up the replicated state. Every server applies the same
// commands to its own copy, so nothing in them may depend on anything else: no
// clock, no random number, no goroutine, no order of a map, no rounding.
// Those of the client are pure so that an exhaustive search can drive them.
var purePackages = []string{"proto/ranges", "proto/names", "server/internal/state/reason", "server/internal/state/slab", "server/internal/state/record", "server/internal/state/byterange", "server/internal/state/member", "server/internal/state/retained", "server/internal/state/view", "server/internal/state/lock", "server/internal/state/journal", "server/internal/state", "client/internal/lockstate", "client/kernel/internal/rangestate"}

// wireTypes has the messages that the client's pure packages take and return.
const wireTypes = "proto/gulm/v1"

// pureImports is all of the standard library that they may use.
var pureImports = []string{
	"bytes", "cmp", "crypto/sha256", "encoding/binary", "errors", "fmt", "hash/crc32", "hash/fnv", "iter", "maps", "math", "math/bits",
	"slices", "sort", "strconv", "strings", "unicode/utf8",
}

// pureMaps are the functions of package maps that show no order. Keys is
// beside them, but only as the argument of slices.Sorted or slices.SortedFunc.
var pureMaps = []string{"Clone", "Copy", "Equal"}

// unicodeFuncs give results that depend on the compiler's version of Unicode, as the verb %q does.
var unicodeFuncs = []string{"Quote", "AppendQuote", "QuoteRune", "IsPrint", "IsGraphic", "ToLower", "ToUpper", "ToTitle", "EqualFold"}

func TestPure(t *testing.T) {
	t.Parallel()
	m := theModule(t)
	var faults []string
	for _, tags := range []string{"", "invariants", "nextlevel"} {
		more, err := checkPurePackages(m.root, tags)
		if err != nil {
			t.Fatal(err)
		}
		faults = append(faults, more...)
	}
	report(t, sorted(faults))
}

// checkPurePackages type-checks the pure packages that exist, built with the
// given tags, and returns their faults.
func checkPurePackages(root, tags string) ([]string, error) {
	args := []string{"-deps", "-export", "-tags=" + tags, "-json=ImportPath,Dir,Export,GoFiles"}
	for _, pkg := range purePackages {
		if _, err := os.Stat(filepath.Join(root, filepath.FromSlash(pkg))); err == nil {
			args = append(args, "./"+pkg)
		}
	}
	if args[len(args)-1][0] == '-' {
		return nil, nil // none of them is there yet
	}
	all, err := goList(root, args...)
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for _, p := range all {
		exports[p.ImportPath] = p.Export
	}
	fset := token.NewFileSet()
	imp := exportImporter(fset, exports)
	var faults []string
	for _, p := range all {
		inner, ok := inModule(p.ImportPath)
		if !ok || !slices.Contains(purePackages, inner) || len(p.GoFiles) == 0 {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			file, err := parseSource(fset, inner+"/"+name, filepath.Join(p.Dir, name), nil)
			if err != nil {
				return nil, err
			}
			files = append(files, file.syntax)
		}
		faults = append(faults, checkPure(p.ImportPath, fset, files, imp)...)
	}
	return faults, nil
}

// compiledImporter imports the given packages and what they depend on, which are
// compiled if need be.
func compiledImporter(root string, fset *token.FileSet, packages ...string) (types.Importer, error) {
	all, err := goList(root, append([]string{"-deps", "-export", "-json=ImportPath,Export"}, packages...)...)
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for _, p := range all {
		exports[p.ImportPath] = p.Export
	}
	return exportImporter(fset, exports), nil
}

// exportImporter imports packages from the export data that go list built.
func exportImporter(fset *token.FileSet, exports map[string]string) types.Importer {
	return importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		if exports[path] == "" {
			return nil, fmt.Errorf("%s does not compile", path)
		}
		return os.Open(exports[path])
	})
}

// pureCheck looks at one package.
type pureCheck struct {
	fset   *token.FileSet
	info   *types.Info
	client bool                   // it may import wireTypes
	sorted map[*ast.CallExpr]bool // calls whose result goes straight into slices.Sorted
	faults []string
}

// checkPure returns what in the files of one package could make two replicas
// differ. A package that does not type-check is a fault too, since nothing can
// be said about it.
func checkPure(path string, fset *token.FileSet, files []*ast.File, imp types.Importer) []string {
	c := &pureCheck{
		fset:   fset,
		client: within(path, modulePath+"/client"),
		info: &types.Info{
			Types: map[ast.Expr]types.TypeAndValue{},
			Uses:  map[*ast.Ident]types.Object{},
			Defs:  map[*ast.Ident]types.Object{},
		},
		sorted: map[*ast.CallExpr]bool{},
	}
	for _, file := range files {
		c.imports(file)
	}
	conf := types.Config{Importer: imp, Error: func(err error) { c.faults = append(c.faults, err.Error()) }}
	if _, err := conf.Check(path, fset, files, c.info); err != nil {
		return c.faults
	}
	for _, file := range files {
		for _, decl := range file.Decls {
			c.decl(decl)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if n != nil {
				c.node(n)
			}
			return true
		})
	}
	return slices.Compact(c.faults)
}

func (c *pureCheck) fault(n ast.Node, format string, args ...any) {
	c.faults = append(c.faults, fmt.Sprintf("%s: %s", c.fset.Position(n.Pos()), fmt.Sprintf(format, args...)))
}

// imports finds imports that are not allowed.
func (c *pureCheck) imports(file *ast.File) {
	for _, spec := range file.Imports {
		path := strings.Trim(spec.Path.Value, "\"`")
		inner, ok := inModule(path)
		if ok && (slices.Contains(purePackages, inner) || c.client && inner == wireTypes) || slices.Contains(pureImports, path) {
			if spec.Name != nil && spec.Name.Name == "." {
				c.fault(spec, "dot import of %s", path)
			}
			continue
		}
		c.fault(spec, "a pure package may not import %s", path)
	}
}

// decl finds init functions and package-level variables that are neither an
// error nor a table.
func (c *pureCheck) decl(decl ast.Decl) {
	switch d := decl.(type) {
	case *ast.FuncDecl:
		if d.Recv == nil && d.Name.Name == "init" {
			c.fault(d, "init function")
		}
	case *ast.GenDecl:
		if d.Tok != token.VAR {
			return
		}
		for _, spec := range d.Specs {
			c.packageVar(spec.(*ast.ValueSpec))
		}
	}
}

func (c *pureCheck) packageVar(spec *ast.ValueSpec) {
	for i, name := range spec.Names {
		switch {
		case name.Name == "_":
			// an assertion such as `var _ fmt.Stringer = Mode(0)` keeps nothing
		case len(spec.Values) != len(spec.Names):
			c.fault(name, "package variable %s is neither an error nor a table", name.Name)
		case !c.isError(spec.Values[i]) && !c.isTable(spec.Values[i]):
			c.fault(name, "package variable %s is neither an error nor a table", name.Name)
		}
	}
}

// isError says whether e is errors.New(...).
func (c *pureCheck) isError(e ast.Expr) bool {
	call, ok := e.(*ast.CallExpr)
	return ok && c.isFunc(call.Fun, "errors", "New")
}

// isTable says whether e is a composite literal that calls nothing but
// conversions and errors.New: what is written there is all there is.
func (c *pureCheck) isTable(e ast.Expr) bool {
	lit, ok := e.(*ast.CompositeLit)
	if !ok {
		return false
	}
	pure := true
	ast.Inspect(lit, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit:
			return false // a function in a table is checked as code
		case *ast.CallExpr:
			if !c.info.Types[n.Fun].IsType() && c.info.Types[n].Value == nil && !c.isError(n) {
				pure = false
			}
		}
		return true
	})
	return pure
}

// node finds what is forbidden anywhere in the code.
func (c *pureCheck) node(n ast.Node) {
	switch n := n.(type) {
	case *ast.GoStmt:
		c.fault(n, "go statement")
	case *ast.SelectStmt:
		c.fault(n, "select statement")
	case *ast.RangeStmt:
		c.rangeOver(n)
	case *ast.AssignStmt:
		for _, left := range n.Lhs {
			c.assigned(left)
		}
	case *ast.IncDecStmt:
		c.assigned(n.X)
	case *ast.UnaryExpr:
		if n.Op == token.AND {
			c.assigned(n.X)
		}
	case *ast.CallExpr:
		c.call(n)
		c.unicodeUse(n)
	case *ast.SelectorExpr:
		c.mapsFunc(n)
	}
	if e, ok := n.(ast.Expr); ok {
		c.exprType(e)
	}
}

// rangeOver finds loops in the order of a map.
func (c *pureCheck) rangeOver(n *ast.RangeStmt) {
	for _, t := range coreTypes(c.info.TypeOf(n.X)) {
		if _, ok := t.(*types.Map); ok {
			c.fault(n, "range over a map: the order differs from run to run; use slices.Sorted(maps.Keys(m))")
			return
		}
	}
}

// coreTypes returns the underlying type of t or, for a type parameter, those
// of its type set.
func coreTypes(t types.Type) []types.Type {
	param, ok := types.Unalias(t).(*types.TypeParam)
	if !ok {
		return []types.Type{t.Underlying()}
	}
	var all []types.Type
	constraint := param.Constraint().Underlying().(*types.Interface)
	for i := range constraint.NumEmbeddeds() {
		union, ok := constraint.EmbeddedType(i).(*types.Union)
		if !ok {
			all = append(all, constraint.EmbeddedType(i).Underlying())
			continue
		}
		for j := range union.Len() {
			all = append(all, union.Term(j).Type().Underlying())
		}
	}
	return all
}

// assigned finds package variables that change: e is assigned to, or its
// address is taken.
func (c *pureCheck) assigned(e ast.Expr) {
	for {
		switch x := e.(type) {
		case *ast.IndexExpr:
			e = x.X
		case *ast.SelectorExpr:
			e = x.X
		case *ast.ParenExpr:
			e = x.X
		case *ast.StarExpr:
			e = x.X
		case *ast.Ident:
			v, ok := c.info.Uses[x].(*types.Var)
			if ok && v.Pkg() != nil && v.Parent() == v.Pkg().Scope() {
				c.fault(x, "package variable %s is changed or its address taken", x.Name)
			}
			return
		default:
			return
		}
	}
}

// call notes the map keys that are sorted at once, and finds clear and delete
// on a package variable.
func (c *pureCheck) call(call *ast.CallExpr) {
	if len(call.Args) == 0 {
		return
	}
	if c.isFunc(call.Fun, "slices", "Sorted") || c.isFunc(call.Fun, "slices", "SortedFunc") {
		if inner, ok := call.Args[0].(*ast.CallExpr); ok {
			c.sorted[inner] = true // ast.Inspect comes to the inner call later
		}
	}
	if c.isFunc(call.Fun, "maps", "Keys") && !c.sorted[call] {
		c.fault(call, "maps.Keys outside slices.Sorted: the order differs from run to run")
	}
	if id, ok := call.Fun.(*ast.Ident); ok {
		if b, ok := c.info.Uses[id].(*types.Builtin); ok && (b.Name() == "clear" || b.Name() == "delete") {
			c.assigned(call.Args[0])
		}
	}
}

// unicodeUse finds text that depends on the tables of Unicode. That of an error is not replicated.
func (c *pureCheck) unicodeUse(call *ast.CallExpr) {
	calls := func(pkg string, names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return c.isFunc(call.Fun, pkg, name) })
	}
	quotes := func(arg ast.Expr) bool {
		v := c.info.Types[arg].Value
		return v != nil && v.Kind() == constant.String && strings.Contains(constant.StringVal(v), "%q")
	}
	if calls("strconv", unicodeFuncs...) || calls("strings", unicodeFuncs...) || calls("bytes", unicodeFuncs...) ||
		calls("fmt", "Sprintf", "Fprintf", "Appendf") && slices.ContainsFunc(call.Args, quotes) {
		c.fault(call, "the result depends on the compiler's version of Unicode; quote with names.Quote")
	}
}

// mapsFunc finds the functions of package maps that show the order of a map.
func (c *pureCheck) mapsFunc(sel *ast.SelectorExpr) {
	f, ok := c.info.Uses[sel.Sel].(*types.Func)
	if !ok || f.Pkg() == nil || f.Pkg().Path() != "maps" || f.Name() == "Keys" {
		return // Keys is seen as a call
	}
	if !slices.Contains(pureMaps, f.Name()) {
		c.fault(sel, "maps.%s shows the order of a map, which differs from run to run", f.Name())
	}
}

// exprType finds floating point numbers and channels by their types.
func (c *pureCheck) exprType(e ast.Expr) {
	tv, ok := c.info.Types[e]
	if !ok || tv.Type == nil {
		return
	}
	for _, t := range coreTypes(tv.Type) {
		switch t := t.(type) {
		case *types.Chan:
			c.fault(e, "channel")
		case *types.Basic:
			if t.Info()&(types.IsFloat|types.IsComplex) != 0 {
				c.fault(e, "floating point: use whole numbers")
			}
		}
	}
	if lit, ok := e.(*ast.BasicLit); ok && tv.Value != nil && tv.Value.Kind() == constant.Float {
		c.fault(lit, "floating point literal: use whole numbers")
	}
}

// isFunc says whether e names the function pkg.name, instantiated or not.
func (c *pureCheck) isFunc(e ast.Expr, pkg, name string) bool {
	switch x := e.(type) {
	case *ast.IndexExpr:
		e = x.X
	case *ast.IndexListExpr:
		e = x.X
	}
	sel, ok := e.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	f, ok := c.info.Uses[sel.Sel].(*types.Func)
	return ok && f.Pkg() != nil && f.Pkg().Path() == pkg && f.Name() == name
}

func TestCheckPure_planted(t *testing.T) {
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
		{"verb q", `import "fmt"; func F(s string) string { return fmt.Sprintf("a %q", s) }`, "version of Unicode"},
		{"strconv.Quote", `import "strconv"; func F(s string) string { return strconv.Quote(s) }`, "version of Unicode"},
		{"does not compile", `func F() { undefined() }`, "undefined"},

		{"maps.Keys sorted", `import ("maps"; "slices"); func F(m map[int]int) []int { return slices.Sorted(maps.Keys(m)) }`, ""},
		{"maps.Clone", `import "maps"; func F(m map[int]int) map[int]int { return maps.Clone(m) }`, ""},
		{"range over a slice", `func F(s []int) { for range s {} }`, ""},
		{"verb q in an error", `import "fmt"; func F(s string) error { return fmt.Errorf("a %q", s) }`, ""},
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
