// Package goldentest compares what a test has produced with a file that holds the expected text.
package goldentest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/diff"
)

// maxLines is how much of a difference is printed. One changed field can alter dozens of files, and git diff shows all
// of it once they are renewed.
const maxLines = 20

var update = flag.Bool("update", false, "renew the files with expected text instead of comparing them")

// Check fails the test if the file does not have exactly this text, and prints the difference and the command that
// renews the file. With the flag -update it writes the file instead.
func Check(t testing.TB, path, text string) {
	t.Helper()
	expected, err := os.ReadFile(path)
	switch {
	case err == nil && string(expected) == text:
	case *update:
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	case err != nil:
		t.Errorf("%v\nto write it: %s", err, updateCommand(t))
	default:
		t.Errorf("%s differs:\n%sto renew it: %s", path, difference(string(expected), text), updateCommand(t))
	}
}

// difference returns the first lines of a unified diff.
func difference(expected, got string) string {
	const header = 3 // lines that only name the two texts
	lines := slices.Collect(strings.Lines(string(diff.Diff("expected", []byte(expected), "got", []byte(got)))))[header:]
	if len(lines) > maxLines {
		lines = append(lines[:maxLines], fmt.Sprintf("... and %d more lines\n", len(lines)-maxLines))
	}
	return strings.Join(lines, "")
}

// updateCommand repeats this test with -update. It names the package by its import path, so it works in any directory
// of the module.
func updateCommand(t testing.TB) string {
	words := []string{"go test"}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, setting := range info.Settings {
			if setting.Key == "-tags" {
				words = append(words, "-tags", setting.Value)
			}
		}
		words = append(words, strings.TrimSuffix(info.Path, ".test"))
	}
	if testing.Short() {
		words = append(words, "-short")
	}
	// A subtest may depend on those before it.
	test, _, _ := strings.Cut(t.Name(), "/")
	return strings.Join(append(words, "-run '^"+test+"$' -update"), " ")
}
