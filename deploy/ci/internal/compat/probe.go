package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

// Help texts omit hidden commands and deprecated flags, and some are written by hand. So each binary is built with a
// probe at the place where it would parse its arguments: flags.Parse(args) becomes compatProbeFlag(flags).Parse(args).
// The probe prints what the parser knows, and exits. The tree is not changed; the go command gets an overlay.

// probeHeader is the first line that a probe prints. Each further line is a key of [usage] without the name of the
// binary, a tab, and its value.
const probeHeader = "compat probe"

//go:embed probes.tmpl
var probeSources string

// probeFor maps the functions that parse a command line to the names of their probes in probes.tmpl.
var probeFor = map[string]string{
	"(*github.com/spf13/cobra.Command).Execute":         "Cobra",
	"(*github.com/spf13/cobra.Command).ExecuteC":        "Cobra",
	"(*github.com/spf13/cobra.Command).ExecuteContext":  "Cobra",
	"(*github.com/spf13/cobra.Command).ExecuteContextC": "Cobra",
	"(*github.com/spf13/pflag.FlagSet).Parse":           "Pflag",
	"(*flag.FlagSet).Parse":                             "Flag",
}

// overlay has the text of the files that are replaced or added, by their paths.
type overlay map[string]string

// writeOverlay writes the overlay with all probes to dir, and returns the file for go build -overlay.
func writeOverlay(dir string, pkgs []*packages.Package) (string, error) {
	probes, err := template.New("probes").Parse(probeSources)
	if err != nil {
		return "", err
	}
	files := overlay{}
	for _, p := range pkgs {
		for _, file := range p.Syntax {
			if err := files.instrument(p, file, probes); err != nil {
				return "", err
			}
		}
	}
	replace := map[string]string{}
	for path, text := range files {
		replace[path] = filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		if err := os.WriteFile(replace[path], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, "overlay.json")
	return name, os.WriteFile(name, data, 0o600)
}

// instrument wraps the parsers of one file in probes, and adds those probes to its package.
func (o overlay) instrument(p *packages.Package, file *ast.File, probes *template.Template) error {
	calls := parserCalls(p.TypesInfo, file)
	if len(calls) == 0 {
		return nil
	}
	positions := p.Fset.File(file.Pos())
	data, err := os.ReadFile(positions.Name())
	if err != nil {
		return err
	}
	text := string(data)
	for _, call := range slices.Backward(calls) { // so that the offsets of the others stay valid
		start, end := positions.Offset(call.parser.Pos()), positions.Offset(call.parser.End())
		text = text[:start] + "compatProbe" + call.probe + "(" + text[start:end] + ")" + text[end:]

		var source strings.Builder
		if err := probes.ExecuteTemplate(&source, call.probe, map[string]string{"Package": p.Name, "Header": probeHeader}); err != nil {
			return err
		}
		o[filepath.Join(p.Dir, "compatprobe"+strings.ToLower(call.probe)+".go")] = source.String()
	}
	o[positions.Name()] = text
	return nil
}

// parserCall is a call of one of the methods in probeFor.
type parserCall struct {
	parser ast.Expr // the receiver
	probe  string
}

// parserCalls returns the calls in the order of the source.
func parserCalls(info *types.Info, file *ast.File) []parserCall {
	var calls []parserCall
	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if fn := typeutil.StaticCallee(info, call); ok && fn != nil && probeFor[fn.FullName()] != "" {
			calls = append(calls, parserCall{method.X, probeFor[fn.FullName()]})
		}
	}
	return calls
}
