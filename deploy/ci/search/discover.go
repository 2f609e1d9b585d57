package main

import (
	"context"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// seedSources are the functions through which a test gets GULM_SEED.
var seedSources = []string{"FirstSeed", "Seeds"}

// discover returns the fuzz targets and seeded tests of the packages whose names match. It reads the source, so that a new test
// needs no entry in a list.
func discover(ctx context.Context, packages []string, only *regexp.Regexp) ([]*target, error) {
	out, err := goCommand(ctx, append([]string{"list", "-tags", tags, "-json=Dir,TestGoFiles,XTestGoFiles"}, packages...)...)
	if err != nil {
		return nil, err
	}
	here, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	var targets []*target
	for decoder := json.NewDecoder(strings.NewReader(out)); decoder.More(); {
		var pkg struct {
			Dir                       string
			TestGoFiles, XTestGoFiles []string
		}
		if err := decoder.Decode(&pkg); err != nil {
			return nil, err
		}
		dir, err := filepath.Rel(here, pkg.Dir)
		if err != nil {
			return nil, err
		}
		for _, files := range [][]string{pkg.TestGoFiles, pkg.XTestGoFiles} {
			calls, err := callsIn(dir, files)
			if err != nil {
				return nil, err
			}
			for _, name := range slices.Sorted(maps.Keys(calls)) {
				t := &target{dir: "./" + dir, name: name}
				if only.MatchString(name) && (t.isFuzz() || strings.HasPrefix(name, "Test") && takesSeed(calls, name, map[string]bool{})) {
					targets = append(targets, t)
				}
			}
		}
	}
	return targets, nil
}

// callsIn returns, for each function that is not a method, the functions of its package and the seed sources that it calls.
func callsIn(dir string, files []string) (map[string][]string, error) {
	calls := map[string][]string{}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil {
				calls[f.Name.Name] = callees(f)
			}
		}
	}
	return calls, nil
}

func callees(f *ast.FuncDecl) (names []string) {
	for node := range ast.Preorder(f) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		switch callee := call.Fun.(type) {
		case *ast.Ident:
			names = append(names, callee.Name)
		case *ast.SelectorExpr:
			if slices.Contains(seedSources, callee.Sel.Name) {
				names = append(names, callee.Sel.Name)
			}
		}
	}
	return names
}

func takesSeed(calls map[string][]string, name string, seen map[string]bool) bool {
	if seen[name] {
		return false
	}
	seen[name] = true
	return slices.Contains(seedSources, name) || slices.ContainsFunc(calls[name], func(callee string) bool { return takesSeed(calls, callee, seen) })
}
