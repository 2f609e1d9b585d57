package gulmtest

import (
	"flag"
	"fmt"
	"runtime/debug"
	"strings"
)

// replayCommand returns the command that runs a test of this binary with one seed, from the root of the module.
func replayCommand(test string, seed uint64) string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	top, _, _ := strings.Cut(test, "/")
	command := fmt.Sprintf("%s=%d go test -count=1 %s -run '^%s$'", SeedVariable, seed, buildArguments(info), top)
	if short := flag.Lookup("test.short"); short != nil && short.Value.String() == "true" {
		command += " -short"
	}
	if flag.Lookup("schedules") != nil {
		command += " -schedules 1"
	}
	return command
}

// buildArguments returns the flags and the package from which a test binary was built.
func buildArguments(info *debug.BuildInfo) string {
	var args []string
	for _, s := range info.Settings {
		switch {
		case s.Key == "-tags":
			args = append(args, s.Key, s.Value)
		case s.Key == "-race" && s.Value == "true":
			args = append(args, s.Key)
		}
	}
	pkg := "./..."
	if dir, ok := strings.CutPrefix(strings.TrimSuffix(info.Path, ".test"), info.Main.Path+"/"); ok {
		pkg = "./" + dir
	}
	return strings.Join(append(args, pkg), " ")
}
