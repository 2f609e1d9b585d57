package ci

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	// beforeOperand matches a text that ends where a printed command has a name or a path.
	beforeOperand = regexp.MustCompile(`(gulm_tool (ack|nodeinfo|expire|convert|(fence|node|server) [a-z]+)|chmod \d+)( --[a-z-]+( [a-z]+)?)* $`)
	formatVerb    = regexp.MustCompile(`%(\[\d\])?[-+# \d.]*[a-zA-Z%]`)
)

// TestOperands: names and paths in printed commands go through text.Operands, so that the commands can be pasted.
func TestOperands(t *testing.T) {
	m := theModule(t)
	for _, file := range m.sources {
		if !file.test {
			report(t, checkOperands(m.fset, file.syntax))
		}
	}
}

func TestOperands_planted(t *testing.T) {
	for expression, faults := range map[string]int{
		`why + "; or gulm_tool ack " + n`:                          1,
		`why + "; or gulm_tool ack " + text.Operands(n)`:           0,
		`f(e, "%d%% of %s: gulm_tool server add %s", 1, n, n)`:     1,
		`f("%s: gulm_tool ack %[1]s", n)`:                          1,
		`f("%d%% of %s: chmod 600 %s", 1, path, text.Operands(n))`: 0,
	} {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "x.go", "package x; var _ = "+expression, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := checkOperands(fset, file); len(got) != faults {
			t.Errorf("%s: %q, want %d faults", expression, got, faults)
		}
	}
}

func checkOperands(fset *token.FileSet, file *ast.File) (faults []string) {
	check := func(before string, operand ast.Expr) {
		if code := types.ExprString(operand); beforeOperand.MatchString(before) && !strings.HasPrefix(code, "text.Operands(") {
			faults = append(faults, fmt.Sprintf("%s: write text.Operands(%s)", fset.Position(operand.Pos()), code))
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			if n.Op == token.ADD && textOf(n.Y) == "" {
				check(textOf(n.X), n.Y)
			}
		case *ast.CallExpr:
			if i := slices.IndexFunc(n.Args, func(e ast.Expr) bool { return strings.Contains(textOf(e), "%") }); i >= 0 {
				eachVerb(textOf(n.Args[i]), n.Args[i+1:], check)
			}
		}
		return true
	})
	return faults
}

// textOf returns the literal text with which an expression ends.
func textOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value) // "" for a number
		return text
	case *ast.BinaryExpr:
		if last := textOf(e.Y); last != "" {
			return textOf(e.X) + last
		}
	}
	return ""
}

// eachVerb calls visit with the text before each verb of a format, and the verb's argument.
func eachVerb(format string, args []ast.Expr, visit func(before string, arg ast.Expr)) {
	next := 0
	for _, at := range formatVerb.FindAllStringSubmatchIndex(format, -1) {
		if format[at[1]-1] == '%' {
			continue
		}
		if at[2] >= 0 {
			next = int(format[at[2]+1] - '1')
		}
		if next < len(args) {
			visit(format[:at[0]], args[next])
		}
		next++
	}
}
