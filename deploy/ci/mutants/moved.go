package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"slices"
	"strings"
)

// functions has earlier versions of functions, by the outline of their name.
type functions map[string][]version

// version is a function as it was.
type version struct {
	// dir is that of its package, and name includes its receiver.
	dir, name string
	body      string
}

// add takes the functions of a file. One that cannot be parsed has none, so all its lines count as changed.
func (f functions) add(dir string, source []byte) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		return
	}
	for _, declaration := range file.Decls {
		if d, ok := declaration.(*ast.FuncDecl); ok && d.Body != nil {
			name, body := outline(d.Name.Name), source[d.Body.Pos()-file.FileStart:d.Body.End()-file.FileStart]
			f[name] = append(f[name], version{dir: dir, name: functionName(d), body: string(body)})
		}
	}
}

// hadLine reports whether a function is unchanged, or has come from another package or type where it had the line of its body with
// that index, and had it as often. Its version there has the same name, and more than half of the lines.
func (f functions) hadLine(dir, function, body string, index int) bool {
	versions := f[outline(function)]
	if i := slices.IndexFunc(versions, func(v version) bool { return v.dir == dir && v.name == function }); i >= 0 {
		return versions[i].body == body // within its type, another qualifier or order is a real change
	}
	lines := outlines(body)
	now := countLines(lines)
	for _, earlier := range versions {
		before := countLines(outlines(earlier.body))
		shared, all := 0, 0
		for line, count := range now {
			shared += min(count, before[line])
			all += count
		}
		if line := lines[index]; 2*shared > all && before[line] >= now[line] {
			return true
		}
	}
	return false
}

// countLines leaves out those that have nothing but brackets.
func countLines(lines []string) map[string]int {
	counts := map[string]int{}
	for _, line := range lines {
		if strings.Trim(line, "(){} ") != "" {
			counts[line]++
		}
	}
	return counts
}

func outlines(body string) (lines []string) {
	for line := range strings.Lines(body) {
		lines = append(lines, outline(line))
	}
	return lines
}

// outline returns the tokens of Go source without what changes when code moves to another package or type: the qualifiers of names,
// and their case.
func outline(source string) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), []byte(source), nil, 0)
	var words []string
	for previous := token.ILLEGAL; ; {
		_, kind, text := s.Scan()
		switch {
		case kind == token.EOF:
			return strings.Join(words, " ")
		case kind == token.PERIOD && previous == token.IDENT:
			words = words[:len(words)-1]
		case kind == token.IDENT:
			words = append(words, strings.ToLower(text))
		case kind != token.SEMICOLON:
			words = append(words, cmp.Or(text, kind.String()))
		}
		previous = kind
	}
}
