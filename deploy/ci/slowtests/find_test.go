package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func findIn(t *testing.T, files map[string]string) ([]test, error) {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return findTests(root)
}

func TestSelectSlow(t *testing.T) {
	const tagged = "//go:build e2e\n\npackage p\n"
	tests, err := findIn(t, map[string]string{
		"go.mod":               "module m",
		"a/a_test.go":          "package p\nfunc TestQuick(t T) {}\nfunc TestMarked(t T) { proctest.Gate(t) }",
		"b/b_test.go":          tagged + "func TestMain(m M) {}\nfunc TestTagged(t T) {}\nfunc FuzzTagged(f F) {}\nfunc Example() {}\nfunc helper() {}",
		"b/next_test.go":       "//go:build e2e && nextlevel\n\npackage p\nfunc TestNext(t T) {}",
		"b/testdata/x_test.go": tagged + "func TestData(t T) {}",
		"long/long_test.go":    tagged + "func TestLong(t T) { proctest.Long(t) }",
		"quick/quick_test.go":  "package p\nfunc TestQuick(t T) {}",
		"nested/go.mod":        "module n",
		"nested/n_test.go":     tagged + "func TestNested(t T) {}",
	})
	if err != nil {
		t.Fatal(err)
	}
	names, packages := selectSlow(tests)
	if want := []string{"Example", "FuzzTagged", "TestMarked", "TestTagged"}; !slices.Equal(names, want) {
		t.Errorf("tests %q, want %q", names, want)
	}
	if want := []string{"./b", "./a"}; !slices.Equal(packages, want) {
		t.Errorf("packages %q, want %q", packages, want)
	}
}

func TestFindTests_RejectsAHiddenGate(t *testing.T) {
	for _, source := range []string{
		"func TestA(t T) { t.Parallel(); proctest.Gate(t) }",
		"func TestA(t T) { t.Run(name, func(t T) { proctest.Gate(t) }) }",
		"func helper(t T) { proctest.Gate(t) }",
		"var skip = proctest.Gate",
	} {
		_, err := findIn(t, map[string]string{"a/a_test.go": "package p\n" + source})
		if err == nil || !strings.Contains(err.Error(), "a_test.go:2:") {
			t.Errorf("%s: %v", source, err)
		}
	}
}
