// Command compat compares two source trees and lists what the newer one breaks: the exported Go API of the importable
// packages, and the commands and flags of the binaries. deploy/ci/compat.sh runs it for each release.
//
//	compat [-exports LIST] OLD NEW [PACKAGE...]
//
// With packages, given by their paths within the module, it compares only the Go API of these.
// With -exports it also rejects the new exported names that the file LIST does not permit.
// Both trees must have the same module path. The exit status is 1 if something breaks, 2 if the comparison fails.
package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
)

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(args []string, stdout, stderr io.Writer) int {
	var exports string
	if len(args) > 1 && args[0] == "-exports" {
		exports, args = args[1], args[2:]
	}
	if len(args) < 2 {
		fmt.Fprintln(stderr, "usage: compat [-exports LIST] OLD NEW [PACKAGE...]")
		return 2
	}
	var trees [2]*surface
	for i, dir := range args[:2] {
		var err error
		if trees[i], err = readSurface(dir, args[2:]); err != nil {
			fmt.Fprintf(stderr, "compat: %s: %v\n", dir, err)
			return 2
		}
	}
	old := trees[0]
	breaks := append(apiBreaks(old.api, trees[1].api), usageBreaks(old.usage, trees[1].usage)...)
	if exports != "" {
		unlisted, err := unlistedNames(old.api, trees[1].api, exports)
		if err != nil {
			fmt.Fprintln(stderr, "compat:", err)
			return 2
		}
		breaks = append(breaks, unlisted...)
	}
	for _, b := range breaks {
		fmt.Fprintln(stdout, b)
	}
	fmt.Fprintf(stdout, "compared %d packages and %d commands and flags: %d incompatible changes\n", len(old.api), len(old.usage), len(breaks))
	if len(breaks) > 0 {
		return 1
	}
	return 0
}

// surface is what users of a tree can depend on.
type surface struct {
	api   api
	usage usage
}

func readSurface(dir string, only []string) (*surface, error) {
	// The go command reports absolute paths without symbolic links, and an overlay must use the same.
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return nil, err
	}
	pkgs, err := load(dir, only...)
	if err != nil {
		return nil, err
	}
	if len(only) > 0 {
		return &surface{api: importable(pkgs)}, nil
	}
	u, err := readUsage(dir, pkgs)
	if err != nil {
		return nil, err
	}
	return &surface{api: importable(pkgs), usage: u}, nil
}
