package main

import (
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// api has the packages that another module can import, by their paths within the module.
type api map[string]*types.Package

// allowed matches the changes that apidiff calls incompatible, but that a compatible release has to make.
var allowed = []*regexp.Regexp{
	// A new RPC adds a method to the generated client interface.
	regexp.MustCompile(`^proto/gulm/v1: \w+Client\.\w+: added$`),
	// The first addition after a release raises the level.
	regexp.MustCompile(`^server/codec: Newest: value changed `),
}

func importable(pkgs []*packages.Package) api {
	all := api{}
	for _, p := range pkgs {
		path := strings.TrimPrefix(p.PkgPath, p.Module.Path+"/")
		if p.Name != "main" && len(p.GoFiles) > 0 && !slices.Contains(strings.Split(path, "/"), "internal") {
			all[path] = p.Types
		}
	}
	return all
}

// apiBreaks returns the changes that can stop an application from compiling, and the constants whose values changed.
func apiBreaks(old, now api) []string {
	var breaks []string
	for _, path := range slices.Sorted(maps.Keys(old)) {
		if now[path] == nil {
			breaks = append(breaks, path+": package removed")
			continue
		}
		moved := movesOf(old[path], now[path])
		for _, message := range moved.breaks() {
			breaks = append(breaks, path+": "+message)
		}
		for _, change := range apidiff.Changes(old[path], now[path]).Changes {
			line := path + ": " + change.Message
			if change.Compatible || moved.explain(change.Message) || slices.Contains(breaks, line) {
				continue
			}
			if !slices.ContainsFunc(allowed, func(a *regexp.Regexp) bool { return a.MatchString(line) }) {
				breaks = append(breaks, line)
			}
		}
	}
	return breaks
}
