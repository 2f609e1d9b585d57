package main

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/tools/go/packages"
)

// usage has every way to call the binaries, such as "gulm_tool server add" and "gulm_tool status --timeout". The value
// is the type of a flag, and empty for everything else.
type usage map[string]string

// usageBreaks returns the commands and flags that are gone or no longer accept the same values.
func usageBreaks(old, now usage) []string {
	var breaks []string
	removed := ""
	for _, call := range slices.Sorted(maps.Keys(old)) {
		kind, ok := now[call]
		switch {
		case removed != "" && strings.HasPrefix(call, removed+" "):
			// It went with its command, which is reported.
		case !ok:
			removed = call
			breaks = append(breaks, call+": removed")
		case kind != old[call] && !slices.Contains(widens[kind], old[call]):
			breaks = append(breaks, fmt.Sprintf("%s: changed from %s to %s", call, old[call], kind))
		}
	}
	return breaks
}

// widens lists for a flag type the other types whose values it accepts too.
var widens = map[string][]string{
	"string":      {"duration", "float64", "int", "int64", "uint", "uint32", "uint64"},
	"stringArray": {"string"},
	"int64":       {"int", "uint32"},
	"uint64":      {"uint", "uint32"},
}

// readUsage builds and asks the binaries below root/cmd, those of nested modules too. pkgs are the packages of root.
func readUsage(root string, pkgs []*packages.Package) (usage, error) {
	cmdDir := filepath.Join(root, "cmd")
	err := filepath.WalkDir(cmdDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "go.mod" {
			return err
		}
		nested, err := load(filepath.Dir(path))
		pkgs = append(slices.Clip(pkgs), nested...)
		return err
	})
	if err != nil {
		return nil, err
	}
	work, err := os.MkdirTemp("", "compat")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(work)
	overlay, err := writeOverlay(work, pkgs)
	if err != nil {
		return nil, err
	}

	u := usage{}
	for _, p := range pkgs {
		name, ok := strings.CutPrefix(p.Dir, cmdDir+"/")
		if !ok || p.Name != "main" || slices.Contains(strings.Split(name, "/"), "internal") {
			continue
		}
		binary := filepath.Join(work, "binary")
		build := exec.Command("go", "build", "-overlay", overlay, "-ldflags=-s -w", "-o", binary, ".")
		build.Dir, build.Env = p.Dir, buildEnv()
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build %s: %w\n%s", name, err, out)
		}
		if err := u.addBinary(name, binary); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if len(u) == 0 {
		return nil, fmt.Errorf("no binaries in %s", cmdDir)
	}
	return u, nil
}

// addBinary adds what the probe in a binary prints. A binary that reaches no probe must be a fence agent.
func (u usage) addBinary(name, binary string) error {
	u[name] = ""
	out, err := output(binary, "--help")
	if err != nil {
		return err
	}
	lines, probed := strings.CutPrefix(out, probeHeader+"\n")
	if !probed {
		return u.addAgent(name, binary)
	}
	for line := range strings.Lines(lines) {
		call, kind, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		u[name+call] = kind
	}
	return nil
}

// addAgent adds the parameters and actions that a fence agent declares in its metadata.
func (u usage) addAgent(name, binary string) error {
	type named struct {
		Name string `xml:"name,attr"`
	}
	var metadata struct {
		Parameters []named `xml:"parameters>parameter"`
		Actions    []named `xml:"actions>action"`
	}
	out, err := output(binary, "-o", "metadata")
	if err = errors.Join(err, xml.Unmarshal([]byte(out), &metadata)); err != nil {
		return fmt.Errorf("it uses neither cobra, pflag nor flag, and is not a fence agent: %w", err)
	}
	for _, p := range metadata.Parameters {
		u[name+" parameter "+p.Name] = ""
	}
	for _, a := range metadata.Actions {
		u[name+" action "+a.Name] = ""
	}
	// Agents compare their arguments by hand, so these can only be tried.
	for _, args := range []string{"-h", "--action metadata", "--action=metadata"} {
		if _, err := output(binary, strings.Fields(args)...); err == nil {
			u[name+" "+args] = ""
		}
	}
	return nil
}

func output(binary string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, args...).Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}
