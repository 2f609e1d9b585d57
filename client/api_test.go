package client

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// An application could not name such a type, and the reference would not show its fields or methods.
func TestAPI_NamesNoInnerType(t *testing.T) {
	paths, err := filepath.Glob("*.go")
	wantErr(t, err, nil)
	for _, name := range paths {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		wantErr(t, err, nil)
		inner := map[string]bool{"gulmv1": true}
		for _, spec := range file.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			inner[path.Base(imported)] = strings.Contains(imported, "/client/")
		}

		ast.FileExports(file)
		var visit func(ast.Node) bool
		visit = func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv == nil || ast.IsExported(receiverOf(n)) {
					ast.Inspect(n.Type, visit)
				}
				return false
			case *ast.ValueSpec: // its value may come from an inner package
				if n.Type != nil {
					ast.Inspect(n.Type, visit)
				}
				return false
			case *ast.SelectorExpr:
				if from, ok := n.X.(*ast.Ident); ok && inner[from.Name] {
					t.Errorf("%s exports %s.%s", name, from.Name, n.Sel.Name)
				}
			}
			return true
		}
		ast.Inspect(file, visit)
	}
}

func receiverOf(method *ast.FuncDecl) string {
	return strings.TrimPrefix(types.ExprString(method.Recv.List[0].Type), "*")
}
