package main

import (
	"encoding/json"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// selector is the environment variable that names the active mutant. Only the overlay reads it.
const selector = "GULM_MUTANT"

const switchSource = `package %s

import "os"

var activeMutant = os.Getenv(%q)
`

// writeOverlay writes a build overlay with all mutants into dir, and returns its path. One build serves all of them,
// since compiling takes much longer than their tests.
func writeOverlay(dir string, mutants []mutant) (string, error) {
	byFile := map[string][]mutant{}
	for _, m := range mutants {
		byFile[m.File] = append(byFile[m.File], m)
	}
	sources := map[string]string{}
	for file, edits := range byFile {
		source, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		sources[file] = mutate(string(source), edits)
		parsed, err := parser.ParseFile(token.NewFileSet(), file, sources[file], parser.SkipObjectResolution)
		if err != nil {
			return "", fmt.Errorf("a mutant is not valid Go: %w", err)
		}
		sources[filepath.Join(filepath.Dir(file), "active_mutant.go")] = fmt.Sprintf(switchSource, parsed.Name.Name, selector)
	}
	replace := map[string]string{}
	for file, source := range sources {
		replace[file] = filepath.Join(dir, strings.ReplaceAll(file, "/", "+"))
		if err := os.WriteFile(replace[file], []byte(source), 0o600); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, data, 0o600)
}

// mutate inserts the code of all mutants. Their positions are those in the original source.
func mutate(source string, mutants []mutant) string {
	before, after := map[int]string{}, map[int]string{}
	for _, m := range mutants {
		on := "(activeMutant == " + strconv.Quote(m.Name) + ")"
		head, tail, _ := strings.Cut(m.With, "@")
		start := strings.Index(source, m.Text)
		before[start] = switchWord.ReplaceAllLiteralString(head, on) + before[start]
		after[start+len(m.Text)] += switchWord.ReplaceAllLiteralString(tail, on)
	}
	var out strings.Builder
	for i := range len(source) {
		out.WriteString(before[i])
		out.WriteByte(source[i])
		out.WriteString(after[i+1])
	}
	return out.String()
}
