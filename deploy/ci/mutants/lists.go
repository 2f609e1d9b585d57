package main

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

const listDirectory = "deploy/ci/mutants"

// lists has the files of listDirectory.
type lists struct {
	Scope scope
	// Simulator has the mutants that a simulation must notice, each with the directory and the name of that test.
	Simulator entries
}

// entries maps a source file and the name of one of its mutants to a text that is not empty.
type entries map[string]map[string]string

// scope names the safety code by directories and files. A directory stands for all that is below it, so new code is included.
type scope struct {
	Include []string `toml:"include"`
	Exclude []string `toml:"exclude"`
	// AlsoTestedIn has packages outside the scope whose tests count.
	AlsoTestedIn []string `toml:"also_tested_in"`
}

func (s scope) has(path string) bool {
	contains := func(place string) bool { return isBelow(path, place) }
	return slices.ContainsFunc(s.Include, contains) && !slices.ContainsFunc(s.Exclude, contains)
}

func isBelow(path, place string) bool { return path == place || strings.HasPrefix(path, place+"/") }

func readLists() (lists, error) {
	var l lists
	err := errors.Join(readList("scope.toml", &l.Scope), readList("simulator.toml", &l.Simulator))
	return l, err
}

func readList(name string, into any) error {
	path := filepath.Join(listDirectory, name)
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("%w: run this from the root of the module", err)
	}
	err = toml.NewDecoder(bytes.NewReader(data)).DisallowUnknownFields().Decode(into)
	if unknown, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		line, _ := unknown.Errors[0].Position()
		return fmt.Errorf("%s:%d: unknown key %s", path, line, strings.Join(unknown.Errors[0].Key(), "."))
	}
	if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, _ := syntax.Position()
		return fmt.Errorf("%s:%d: %w", path, line, err)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// check returns an error for each entry that does not match the source.
func (l lists) check(all []*mutant) error {
	var problems []error
	for _, place := range slices.Concat(l.Scope.Include, l.Scope.Exclude, l.Scope.AlsoTestedIn) {
		if _, err := os.Stat(place); err != nil {
			problems = append(problems, fmt.Errorf("%s/scope.toml: %w", listDirectory, err))
		}
	}
	exists := map[[2]string]bool{}
	for _, m := range all {
		exists[[2]string{m.file, m.name}] = true
	}
	for _, file := range slices.Sorted(maps.Keys(l.Simulator)) {
		for _, name := range slices.Sorted(maps.Keys(l.Simulator[file])) {
			err := checkTest(l.Simulator[file][name])
			if !exists[[2]string{file, name}] {
				err = errors.New("the source has no such mutant: update or delete the entry")
			}
			if err != nil {
				problems = append(problems, fmt.Errorf("%s/simulator.toml: %s: %s: %w", listDirectory, file, name, err))
			}
		}
	}
	return errors.Join(problems...)
}

// checkTest returns an error unless the text is a directory and one of its tests.
func checkTest(text string) error {
	dir, test, _ := strings.Cut(text, " ")
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return err
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil || bytes.Contains(source, []byte("\nfunc "+test+"(")) {
			return err
		}
	}
	return fmt.Errorf("package %q has no test %q", dir, test)
}
