package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"strings"
)

// mutant is one fault that can be switched on in a source file.
type mutant struct {
	file string
	// name is unique in the file, and stays the same while other code changes: the function, the kind of fault and the code.
	name string
	// function is the name of the enclosing function, and body its source text between the braces.
	function, body string
	// bodyLine is the line on which body begins.
	bodyLine int
	// line and lastLine are those of the code.
	line, lastLine int
	kind           kind
	// start and end are the offsets of the code. For dropLimit, call is the offset of the name min or max, and operand counts from 0.
	start, end, call, operand int
	// simulation is the test that must notice the mutant, as in lists.Simulator, or empty if any test may.
	simulation string
}

// kind is a kind of fault, as it appears in the names of mutants.
type kind string

const (
	forceTrue     kind = "true for"
	forceFalse    kind = "false for"
	dropStatement kind = "without"
	dropLimit     kind = "without the limit"
)

// nameLength bounds the code in the name of a mutant, in characters.
const nameLength = 72

func (m *mutant) String() string { return fmt.Sprintf("%s:%d: %s", m.file, m.line, m.name) }

// isAt reports whether the mutant is in a directory, in a file, or at FILE:LINE.
func (m *mutant) isAt(place string) bool {
	place = path.Clean(place)
	return isBelow(m.file, place) || place == fmt.Sprintf("%s:%d", m.file, m.line)
}

func generateAll(packages []goPackage, s scope) ([]*mutant, error) {
	var all []*mutant
	for _, p := range packages {
		for _, name := range p.files {
			file := path.Join(p.dir, name)
			if !s.has(file) {
				continue
			}
			source, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			mutants, err := generate(file, string(source))
			if err != nil {
				return nil, err
			}
			all = append(all, mutants...)
		}
	}
	return all, nil
}

// generator collects the mutants of one file.
type generator struct {
	file, source string
	positions    *token.FileSet
	// function is the one that is being visited.
	function *ast.FuncDecl
	// uses counts the mutants that would have each name.
	uses    map[string]int
	mutants []*mutant
}

func generate(file, source string) ([]*mutant, error) {
	g := &generator{file: file, source: source, positions: token.NewFileSet(), uses: map[string]int{}}
	parsed, err := parser.ParseFile(g.positions, file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, declaration := range parsed.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok && f.Body != nil && !makesText(f) {
			g.function = f
			ast.Inspect(f.Body, g.visit)
		}
	}
	return g.mutants, nil
}

// visit adds the mutants of one node, and reports whether those inside it are wanted.
func (g *generator) visit(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.GenDecl:
		return n.Tok == token.VAR // a constant cannot depend on a switch
	case *ast.BlockStmt:
		g.statements(n.List)
	case *ast.CommClause:
		g.statements(n.Body)
	case *ast.CaseClause:
		g.statements(n.Body)
	case *ast.IfStmt:
		if onlyReports(n) {
			return false
		}
		g.ifCondition(n)
	case *ast.SwitchStmt:
		g.caseConditions(n)
	case *ast.BinaryExpr:
		g.terms(n)
	case *ast.CallExpr:
		g.limits(n)
		return !isReport(n)
	}
	return true
}

func (g *generator) ifCondition(n *ast.IfStmt) {
	switch {
	case passesErrorOfValue(n):
	case isErrorTest(n.Cond) && n.Else == nil:
		g.add(forceFalse, n.Cond) // with true, the branch would only get an error that is nil
	default:
		g.condition(n.Cond)
	}
}

func (g *generator) caseConditions(n *ast.SwitchStmt) {
	if n.Tag != nil {
		return
	}
	for _, clause := range n.Body.List {
		for _, condition := range clause.(*ast.CaseClause).List {
			g.condition(condition)
		}
	}
}

// condition makes a branch always and never taken. The mutants of the terms of a compound condition already give one of the two.
func (g *generator) condition(e ast.Expr) {
	if operator(e) != token.LOR {
		g.add(forceFalse, e)
	}
	if operator(e) != token.LAND {
		g.add(forceTrue, e)
	}
}

// terms removes each term of a compound condition, by giving it the value that leaves the decision to the others.
func (g *generator) terms(n *ast.BinaryExpr) {
	neutral, isCompound := map[token.Token]kind{token.LAND: forceTrue, token.LOR: forceFalse}[n.Op]
	if !isCompound {
		return
	}
	for _, term := range []ast.Expr{n.X, n.Y} {
		if op := operator(term); op != token.LAND && op != token.LOR {
			g.add(neutral, term)
		}
	}
}

// limits removes each operand of min and max.
func (g *generator) limits(n *ast.CallExpr) {
	name, ok := n.Fun.(*ast.Ident)
	if !ok || (name.Name != "min" && name.Name != "max") || len(n.Args) < 2 {
		return
	}
	for i, operand := range n.Args {
		m := g.add(dropLimit, operand)
		m.call, m.operand = g.offset(name.Pos()), i
	}
}

// statements removes each statement that has an effect and declares nothing.
func (g *generator) statements(list []ast.Stmt) {
	for _, statement := range list {
		var wanted bool
		switch s := statement.(type) {
		case *ast.AssignStmt:
			wanted = s.Tok != token.DEFINE && !isIdle(s)
		case *ast.ExprStmt, *ast.DeferStmt:
			wanted = !isIdle(s)
		case *ast.IncDecStmt, *ast.SendStmt, *ast.GoStmt:
			wanted = true
		}
		if wanted {
			g.add(dropStatement, statement)
		}
	}
}

func (g *generator) add(k kind, code ast.Node) *mutant {
	m := &mutant{
		file: g.file, kind: k, function: functionName(g.function),
		bodyLine: g.positions.Position(g.function.Body.Lbrace).Line,
		body:     g.source[g.offset(g.function.Body.Lbrace):g.offset(g.function.Body.End())],
		start:    g.offset(code.Pos()), end: g.offset(code.End()),
		line: g.positions.Position(code.Pos()).Line, lastLine: g.positions.Position(code.End()).Line,
	}
	text := []rune(strings.Join(strings.Fields(g.source[m.start:m.end]), " "))
	m.name = fmt.Sprintf("%s: %s %s", m.function, k, strings.TrimSpace(string(text[:min(len(text), nameLength)])))
	g.uses[m.name]++
	if n := g.uses[m.name]; n > 1 {
		m.name += fmt.Sprintf(" #%d", n)
	}
	g.mutants = append(g.mutants, m)
	return m
}

func (g *generator) offset(p token.Pos) int { return g.positions.Position(p).Offset }

// operator returns that of a binary expression, and token.ILLEGAL for any other.
func operator(e ast.Expr) token.Token {
	if binary, ok := ast.Unparen(e).(*ast.BinaryExpr); ok {
		return binary.Op
	}
	return token.ILLEGAL
}

// functionName returns NAME or TYPE.NAME.
func functionName(f *ast.FuncDecl) string {
	var receiver string
	if f.Recv != nil {
		ast.Inspect(f.Recv.List[0].Type, func(n ast.Node) bool {
			if name, ok := n.(*ast.Ident); ok && receiver == "" {
				receiver = name.Name + "."
			}
			return true
		})
	}
	return receiver + f.Name.Name
}
