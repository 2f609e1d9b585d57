package main

import (
	"fmt"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// exportedNames returns all that another module can name, as PACKAGE.NAME or PACKAGE.TYPE.MEMBER. An alias exports the members of
// its target, even if that is internal.
func exportedNames(a api) map[string]bool {
	names := map[string]bool{}
	for path, pkg := range a {
		for _, name := range pkg.Scope().Names() {
			object := pkg.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}
			names[path+"."+name] = true
			if _, isType := object.(*types.TypeName); !isType {
				continue
			}
			for member := range (moves{}).members(pkg, types.Unalias(object.Type())) {
				member, _, _ = strings.Cut(member, " ")
				names[path+"."+name+member] = true
			}
		}
	}
	return names
}

// readPermits reads lines of the form "NAME: reason". It returns the line of each name.
func readPermits(path string) (map[string]int, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	permits := map[string]int{}
	for i, line := range strings.Split(string(data), "\n") {
		if line = strings.TrimSpace(line); line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		name, reason, _ := strings.Cut(line, ":")
		if reason == "" {
			return nil, fmt.Errorf("%s:%d: %s has no reason: write NAME: reason", path, i+1, name)
		}
		permits[name] = i + 1
	}
	return permits, nil
}

// unlistedNames returns the new names that the list at path does not permit, and its entries that name nothing. The entry of a package
// covers all its names, and that of a new type its members.
func unlistedNames(old, now api, path string) ([]string, error) {
	permits, err := readPermits(path)
	if err != nil {
		return nil, err
	}
	before, after := exportedNames(old), exportedNames(now)
	var findings []string
	for _, name := range slices.Sorted(maps.Keys(after)) {
		pkg, _, _ := strings.Cut(name, ".")
		parent := name[:strings.LastIndex(name, ".")]
		ofNewType := after[parent] && !before[parent]
		isListed := permits[pkg] != 0 || permits[name] != 0
		if !before[name] && !ofNewType && !isListed {
			findings = append(findings, fmt.Sprintf("%s: would be permanent: move it below internal, or list it with a reason in %s", name, filepath.Base(path)))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(permits)) {
		if !after[name] && now[name] == nil {
			findings = append(findings, fmt.Sprintf("%s:%d: %s does not exist", filepath.Base(path), permits[name], name))
		}
	}
	return findings, nil
}
