package ci

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// TestTiers_quickTestsInEachPackage: go test answers "no test files" for a package whose tests all have the tag, which looks like success.
func TestTiers_quickTestsInEachPackage(t *testing.T) {
	const someLogic = 10 // functions; fewer make a main, or forward to another package
	functions, quick := map[string]int{}, map[string]bool{}
	for _, file := range theModule(t).sources {
		tagged := strings.HasPrefix(treeFile(t, file.name), "//go:build e2e")
		for _, decl := range file.syntax.Decls {
			switch f, ok := decl.(*ast.FuncDecl); {
			case ok && !file.test:
				functions[file.pkg]++
			case ok && !tagged && testName.MatchString(f.Name.Name) && f.Name.Name != "TestMain":
				quick[file.pkg] = true
			}
		}
	}
	notProduct := slices.Concat(testEquipment, []string{"deploy", "cmd/gulm_bench/full", "server/internal/replica/memstore"})
	for pkg, n := range functions {
		if n >= someLogic && !quick[pkg] && !within(pkg, notProduct...) && !strings.HasSuffix(pkg, "test") {
			t.Errorf("%s has %d functions, and no test without the tag e2e", pkg, n)
		}
	}
}
