package main

import (
	"context"
	"fmt"
	"os"
	"path"
	"strings"
)

const releases = "deploy/ci/released/releases"

// changes describes how the work tree differs from a commit.
type changes struct {
	// added has the numbers of the new and edited lines of each tracked file. untracked has the files that are new as a whole.
	added     map[string]map[int]bool
	untracked map[string]bool
	// before has the functions of the changed files as they were.
	before functions
}

// touch reports whether the mutant is in a changed line, unless that has only moved with its function.
func (c changes) touch(m *mutant) bool {
	for line := m.line; line <= m.lastLine; line++ {
		changed := c.untracked[m.file] || c.added[m.file][line]
		if changed && !c.before.hadLine(path.Dir(m.file), m.function, m.body, line-m.bodyLine) {
			return true
		}
	}
	return false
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
		c.before.add(path.Dir(file), source)
	}
	for file := range strings.Lines(string(untracked)) {
		c.untracked[strings.TrimSpace(file)] = true
	}
	return c, nil
}

func parseDiff(diff string) (c changes, oldFiles []string, err error) {
	c = changes{added: map[string]map[int]bool{}, untracked: map[string]bool{}, before: functions{}}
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
