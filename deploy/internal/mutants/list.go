package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// mutant removes one safety check.
type mutant struct {
	// Name is unique in all lists.
	Name string `toml:"-"`
	// List is the path of the file that has the entry.
	List string `toml:"-"`
	// Guarantee is the one that the check enforces, such as "S2".
	Guarantee string `toml:"guarantee"`
	// File is a Go source file, relative to the module's root.
	File string `toml:"file"`
	// Text occurs exactly once in File.
	Text string `toml:"text"`
	// With replaces Text. It has one @, which stands for Text, so a mutant only inserts code and may overlap another.
	// ON is true while the mutant is selected; while it is false, the code must do what it did before.
	With string `toml:"with"`
	// Package is the directory of Test.
	Package string `toml:"package"`
	// Test is a test of the default tier, with or without a subtest, that passes with the check and fails without.
	Test string `toml:"test"`
}

var (
	guaranteeName = regexp.MustCompile(`^S\d+$`)
	switchWord    = regexp.MustCompile(`\bON\b`)
)

// load reads all lists of a directory.
func load(dir string) ([]mutant, error) {
	lists, err := filepath.Glob(filepath.Join(dir, "*.toml"))
	if err != nil {
		return nil, err
	}
	var all []mutant
	for _, list := range lists {
		entries, err := readList(list)
		if err != nil {
			return nil, err
		}
		for name, m := range entries {
			if i := slices.IndexFunc(all, func(other mutant) bool { return other.Name == name }); i >= 0 {
				return nil, fmt.Errorf("%s: %s is also in %s", list, name, all[i].List)
			}
			m.Name, m.List = name, list
			all = append(all, m)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("no mutants in %s: run this from the root of the module", dir)
	}
	slices.SortFunc(all, func(a, b mutant) int { return strings.Compare(a.Package+" "+a.Name, b.Package+" "+b.Name) })
	return all, nil
}

func readList(path string) (map[string]mutant, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var entries map[string]mutant
	err = toml.NewDecoder(bytes.NewReader(data)).DisallowUnknownFields().Decode(&entries)
	if unknown, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		line, _ := unknown.Errors[0].Position()
		return nil, fmt.Errorf("%s:%d: unknown key %s", path, line, strings.Join(unknown.Errors[0].Key(), "."))
	}
	if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, _ := syntax.Position()
		return nil, fmt.Errorf("%s:%d: %w", path, line, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return entries, nil
}

// choose returns the mutants that have one of the words as their name, list or guarantee, or all if there is no word.
func choose(all []mutant, words []string) ([]mutant, error) {
	for _, word := range words {
		if !slices.ContainsFunc(all, func(m mutant) bool { return m.matches(word) }) {
			return nil, fmt.Errorf("%q is not the name of a mutant, a list or a guarantee", word)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(m mutant) bool {
		return len(words) > 0 && !slices.ContainsFunc(words, m.matches)
	}), nil
}

func (m mutant) matches(word string) bool {
	return word == m.Name || word == m.Guarantee || word+".toml" == filepath.Base(m.List)
}

// checkEdit returns an error if the mutant cannot be applied to the tree.
func (m mutant) checkEdit() error {
	if !guaranteeName.MatchString(m.Guarantee) {
		return fmt.Errorf(`guarantee = %q; write one such as "S2"`, m.Guarantee)
	}
	if strings.Count(m.With, "@") != 1 || !switchWord.MatchString(m.With) {
		return fmt.Errorf("with = %q needs ON and exactly one @", m.With)
	}
	source, err := os.ReadFile(m.File)
	if err != nil {
		return err
	}
	if n := strings.Count(string(source), m.Text); n != 1 {
		return fmt.Errorf("%s has %q %d times, want once; if the check has moved, update the entry", m.File, m.Text, n)
	}
	if m.splitsConjunction(string(source)) {
		return fmt.Errorf("with = %q stands next to && in %s, and needs parentheses", m.With, m.File)
	}
	return nil
}

// splitsConjunction reports whether an && of the source would bind to ON. That drops a condition while other mutants are tried.
func (m mutant) splitsConjunction(source string) bool {
	before, after, _ := strings.Cut(source, m.Text)
	bindsBefore := strings.HasSuffix(strings.TrimSpace(before), "&&") && strings.HasPrefix(m.With, "ON ||")
	bindsAfter := strings.HasSuffix(m.With, "|| ON") && strings.HasPrefix(strings.TrimSpace(after), "&&")
	return bindsBefore || bindsAfter
}

// checkTest returns an error if the package has no test of that name.
func (m mutant) checkTest() error {
	files, err := filepath.Glob(filepath.Join(m.Package, "*_test.go"))
	if err != nil {
		return err
	}
	top, _, _ := strings.Cut(m.Test, "/")
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil || bytes.Contains(source, []byte("\nfunc "+top+"(")) {
			return err
		}
	}
	return fmt.Errorf("package %q has no test %q", m.Package, top)
}
