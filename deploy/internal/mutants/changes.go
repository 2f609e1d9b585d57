package main

import (
	"cmp"
	"context"
	"fmt"
	"go/scanner"
	"go/token"
	"os"
	"slices"
	"strings"
)

const releases = "deploy/released/releases"

// changes describes how the work tree differs from a commit.
type changes struct {
	// added has the numbers of the new and edited lines of each tracked file. untracked has the files that are new as a whole.
	added     map[string]map[int]bool
	untracked map[string]bool
	// before has the outline of each changed file as it was.
	before []string
	// moved caches which function bodies are in before.
	moved map[string]bool
}

// touch reports whether the mutant is in a changed line, unless its function has only moved.
func (c changes) touch(m *mutant) bool {
	changed := c.untracked[m.file]
	for line := m.line; line <= m.lastLine; line++ {
		changed = changed || c.added[m.file][line]
	}
	if !changed {
		return false
	}
	moved, known := c.moved[m.body]
	if !known {
		body := outline(m.body)
		moved = slices.ContainsFunc(c.before, func(file string) bool { return strings.Contains(file, body) })
		c.moved[m.body] = moved
	}
	return !moved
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

// readChanges compares the work tree with a commit, or with the last release if that is empty.
func readChanges(ctx context.Context, commit string) (changes, error) {
	if commit == "" {
		list, err := os.ReadFile(releases)
		if err != nil {
			return changes{}, err
		}
		words := strings.Fields(string(list))
		if len(words) == 0 {
			return changes{}, fmt.Errorf("%s is empty: name a commit with -since", releases)
		}
		commit = words[len(words)-1]
	}
	git := func(args ...string) ([]byte, error) {
		return output(ctx, "git", append([]string{"-c", "safe.directory=*", "-c", "core.quotePath=false"}, args...)...)
	}
	diff, err := git("diff", "--no-color", "--no-ext-diff", "--no-prefix", "--histogram", "--find-renames", "--unified=0", commit, "--", "*.go", ":!*_test.go")
	if err != nil {
		return changes{}, err
	}
	untracked, err := git("ls-files", "--others", "--exclude-standard")
	if err != nil {
		return changes{}, err
	}
	c, oldFiles, err := parseDiff(string(diff))
	if err != nil {
		return c, err
	}
	for _, file := range oldFiles {
		source, err := git("show", commit+":"+file)
		if err != nil {
			return c, err
		}
		c.before = append(c.before, outline(string(source)))
	}
	for file := range strings.Lines(string(untracked)) {
		c.untracked[strings.TrimSpace(file)] = true
	}
	return c, nil
}

func parseDiff(diff string) (c changes, oldFiles []string, err error) {
	c = changes{added: map[string]map[int]bool{}, untracked: map[string]bool{}, moved: map[string]bool{}}
	var file string
	var next int // the number of the next added line
	for line := range strings.Lines(diff) {
		switch {
		case strings.HasPrefix(line, "+++ "):
			file = strings.TrimSpace(line[len("+++ "):])
			c.added[file] = map[int]bool{}
		case strings.HasPrefix(line, "@@ "):
			_, after, _ := strings.Cut(line, " +")
			if _, err := fmt.Sscanf(after, "%d", &next); err != nil {
				return c, nil, fmt.Errorf("read the output of git diff: %q: %w", line, err)
			}
		case strings.HasPrefix(line, "+"):
			c.added[file][next] = true
			next++
		case strings.HasPrefix(line, "--- ") && strings.HasSuffix(line, ".go\n"):
			oldFiles = append(oldFiles, strings.TrimSpace(line[len("--- "):]))
		}
	}
	return c, oldFiles, nil
}
