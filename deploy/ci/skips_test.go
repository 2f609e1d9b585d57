package ci

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// skipper is the only package that may skip a test for what a machine lacks. CI makes those skips fail,
// so no test drops out of CI unnoticed.
const skipper = "cmd/proctest"

// otherSkips are the skips that depend neither on the machine nor on the tier, as file:function, each with its reason.
var otherSkips = map[string]string{
	"server/internal/replica/founding_test.go:TestInterruptedFoundingGoesOn": "it tries a failure at each write, up to a number beyond the last",
	"client/kernel/internal/central/device_test.go:nodeAddresses":            "deploy/ci/kernel.sh runs these tests against virtual machines",
}

func TestSkips(t *testing.T) {
	m := theModule(t)
	report(t, checkSkips(m.fset, m.sources, otherSkips))
}

// checkSkips returns the skips outside proctest that are not allowed, and the allowances that no skip needs.
func checkSkips(fset *token.FileSet, sources []sourceFile, allowed map[string]string) []string {
	var faults []string
	used := map[string]bool{}
	for _, file := range sources {
		if file.pkg == skipper || !file.test && !slices.Contains(importsOf(file.syntax), "testing") {
			continue
		}
		for _, decl := range file.syntax.Decls {
			place := file.name + ":"
			if f, ok := decl.(*ast.FuncDecl); ok {
				place += f.Name.Name
			}
			for _, pos := range skipsIn(decl) {
				used[place] = true
				if allowed[place] == "" {
					faults = append(faults, fmt.Sprintf("%s:%d: skips a test: use proctest.Need or proctest.Missing "+
						"for a tool or privilege, proctest.Long for a long test", file.name, fset.Position(pos).Line))
				}
			}
		}
	}
	for place := range allowed {
		if !used[place] {
			faults = append(faults, place+": skips nothing: remove it from otherSkips")
		}
	}
	return sorted(faults)
}

// skipsIn returns where a declaration calls Skip, Skipf or SkipNow as a statement. These end the test
// and return nothing, which tells them from other methods of the same name. What only -short skips is left out: the release
// check runs without it.
func skipsIn(decl ast.Decl) (found []token.Pos) {
	ast.Inspect(decl, func(n ast.Node) bool {
		if branch, ok := n.(*ast.IfStmt); ok && branch.Else == nil && onlyIfShort(branch.Cond) {
			return false
		}
		statement, ok := n.(*ast.ExprStmt)
		if !ok {
			return true
		}
		if call, ok := statement.X.(*ast.CallExpr); ok {
			if method, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains([]string{"Skip", "Skipf", "SkipNow"}, method.Sel.Name) {
				found = append(found, call.Pos())
			}
		}
		return true
	})
	return found
}

func onlyIfShort(condition ast.Expr) bool {
	if both, ok := condition.(*ast.BinaryExpr); ok && both.Op == token.LAND {
		return onlyIfShort(both.X) || onlyIfShort(both.Y)
	}
	return types.ExprString(condition) == "testing.Short()"
}

func TestCheckSkips_planted(t *testing.T) {
	const refused = "skips a test"
	tests := []struct {
		name, file, source string
		allowed            string // a place, "" for none
		want               string // part of the fault, "" for none
	}{
		{"missing tool", "a/a_test.go", `func f(t T) { if _, err := exec.LookPath("x"); err != nil { t.Skip("no x") } }`, "", "a/a_test.go:1: " + refused},
		{"missing privilege", "a/a_test.go", `func f(t T) { if os.Geteuid() != 0 { t.SkipNow() } }`, "", refused},
		{"through a field", "a/a_test.go", `func (w *world) f() { w.t.Skipf("no %s", "x") }`, "", refused},
		{"in a table", "a/a_test.go", `var table = []func(T){func(t T) { t.Skip() }}`, "", refused},
		{"in a test kit", "a/a.go", `import "testing"; func F(t testing.TB) { t.Skip() }`, "", refused},
		{"-short or a tool", "a/a_test.go", `func f(t T) { if testing.Short() || missing { t.Skip() } }`, "", refused},
		{"allowed elsewhere", "a/a_test.go", `func f(t T) { t.Skip() }; func g(t T) { t.Skip() }`, "a/a_test.go:g", refused},
		{"needless allowance", "a/a_test.go", `func f(t T) {}`, "a/a_test.go:f", "skips nothing"},

		{"allowed", "a/a_test.go", `func f(t T) { t.Skip() }`, "a/a_test.go:f", ""},
		{"-short", "a/a_test.go", `func f(t T) { if testing.Short() && slow { t.Skip() } }`, "", ""},
		{"through proctest", "a/a_test.go", `func f(t T) { proctest.Need(t, "x") }`, "", ""},
		{"proctest itself", skipper + "/a.go", `import "testing"; func F(t testing.TB) { t.Skip() }`, "", ""},
		{"another method", "a/a_test.go", `func f(r R) int { return r.Skip(1) }`, "", ""},
		{"product code", "a/a.go", `func f(r R) { r.Skip(1) }`, "", ""},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			allowed := map[string]string{}
			for place := range strings.FieldsSeq(test.allowed) {
				allowed[place] = "a reason"
			}
			fset, file := planted(t, test.file, "package a; "+test.source)
			expect(t, checkSkips(fset, []sourceFile{file}, allowed), test.want)
		})
	}
}
