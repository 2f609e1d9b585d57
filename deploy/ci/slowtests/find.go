package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// tier is the smallest tier that runs a test.
type tier int

const (
	defaultTier tier = iota
	gateTier
	fullTier
)

// test is a function that go test runs: a test, a fuzz target or an example.
type test struct {
	pkg  string // as an argument of go test, such as ./server
	name string
	tier tier
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

// findTests returns the tests that the module in root has with the build tag e2e.
func findTests(root string) (tests []test, err error) {
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && path != root && outsideModule(path) {
			return filepath.SkipDir
		}
		if entry.IsDir() || !strings.HasSuffix(path, "_test.go") {
			return nil
		}
		dir, err := filepath.Rel(root, filepath.Dir(path))
		if err != nil {
			return err
		}
		found, err := testsInFile("./"+dir, path)
		tests = append(tests, found...)
		return err
	})
	return tests, err
}

// outsideModule reports whether the pattern ./... leaves a directory out.
func outsideModule(dir string) bool {
	name := filepath.Base(dir)
	if name == "testdata" || name[0] == '.' || name[0] == '_' {
		return true
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

func isBuilt(path string, tags ...string) (bool, error) {
	context := build.Default
	context.BuildTags = tags
	return context.MatchFile(filepath.Split(path))
}

func testsInFile(pkg, path string) (tests []test, err error) {
	if built, err := isBuilt(path, "e2e"); !built {
		return nil, err
	}
	byDefault, err := isBuilt(path)
	if err != nil {
		return nil, err
	}
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	heads := map[ast.Expr]bool{} // the functions that tests call first
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok || f.Recv != nil || !testName.MatchString(f.Name.Name) || f.Name.Name == "TestMain" {
			continue
		}
		head := firstCall(f)
		heads[head] = true
		t := test{pkg: pkg, name: f.Name.Name}
		switch {
		case isProctest(head, "Long"):
			t.tier = fullTier
		case isProctest(head, "Gate"), !byDefault:
			t.tier = gateTier
		}
		tests = append(tests, t)
	}

	// Anywhere else, it would skip something in a test that the gate does not select.
	for node := range ast.Preorder(file) {
		if name, ok := node.(*ast.SelectorExpr); ok && isProctest(name, "Gate") && !heads[name] {
			return nil, fmt.Errorf("%s: proctest.Gate must be the first statement of a test", fset.Position(name.Pos()))
		}
	}
	return tests, nil
}

// firstCall returns the function that the first statement of f calls, or nil if that is no call.
func firstCall(f *ast.FuncDecl) ast.Expr {
	if f.Body == nil || len(f.Body.List) == 0 {
		return nil
	}
	if statement, ok := f.Body.List[0].(*ast.ExprStmt); ok {
		if call, ok := statement.X.(*ast.CallExpr); ok {
			return call.Fun
		}
	}
	return nil
}

func isProctest(e ast.Expr, function string) bool {
	return e != nil && types.ExprString(e) == "proctest."+function
}
