package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// buildTags and the flag -short give the tests that the gate runs.
const buildTags = "-tags=e2e"

// goPackage is a package of the module. Its directories are relative to the module's root.
type goPackage struct {
	dir   string
	files []string
	// links has the directories of the packages in the test binary. It is empty if there are no tests.
	links []string
}

// listPackages returns the packages of the scope, and those whose tests count.
func listPackages(ctx context.Context, s scope) ([]goPackage, error) {
	out, err := output(ctx, "go", "list", buildTags, "-test", "-json=ImportPath,ForTest,GoFiles,Deps,Module", "./...")
	if err != nil {
		return nil, err
	}
	var packages []goPackage
	links := map[string][]string{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var listed struct {
			ImportPath, ForTest string
			GoFiles, Deps       []string
			Module              struct{ Path string }
		}
		if err := decoder.Decode(&listed); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		prefix := listed.Module.Path + "/"
		dir, isTestBinary := strings.CutSuffix(strings.TrimPrefix(listed.ImportPath, prefix), ".test")
		inScope := func(file string) bool { return s.has(dir + "/" + file) }
		switch {
		case isTestBinary:
			for _, dependency := range listed.Deps {
				path, _, _ := strings.Cut(dependency, " ") // a package that is compiled for a test has that test after its path
				if linked, ok := strings.CutPrefix(path, prefix); ok {
					links[dir] = append(links[dir], linked)
				}
			}
		case listed.ForTest == "" && (slices.ContainsFunc(listed.GoFiles, inScope) || slices.Contains(s.AlsoTestedIn, dir)):
			packages = append(packages, goPackage{dir: dir, files: listed.GoFiles})
		}
	}
	for i := range packages {
		packages[i].links = links[packages[i].dir]
	}
	return packages, nil
}

// output runs a command. Its error includes what the command has complained about.
func output(ctx context.Context, program string, args ...string) ([]byte, error) {
	var complaints bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, &complaints)
	}
	return out, nil
}
