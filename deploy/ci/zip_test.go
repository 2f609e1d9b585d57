package ci

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/zip"
)

// TestInstallable: go get and go install accept the tree. install.sh tries both for real.
func TestInstallable(t *testing.T) {
	report(t, checkInstallable(theModule(t).root))
}

// checkInstallable returns the reasons why the go command would reject the module in dir when it downloads it.
func checkInstallable(dir string) []string {
	var faults []string
	if _, err := zip.CheckDir(dir); err != nil {
		faults = append(faults, fmt.Sprintf("not a valid module zip: %v", err))
	}
	data, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil {
		return append(faults, err.Error())
	}
	mod, err := modfile.Parse("go.mod", data, nil)
	if err != nil {
		return append(faults, err.Error())
	}
	if len(mod.Replace)+len(mod.Exclude) > 0 {
		faults = append(faults, "go.mod: go install rejects a module with replace or exclude directives")
	}
	return faults
}

func TestInstallable_Planted(t *testing.T) {
	for _, test := range []struct{ name, file, text, want string }{
		{"ordinary file", "testdata/nul-byte", "", ""},
		{"reserved name", "testdata/nul", "", `malformed file path "testdata/nul"`},
		{"forbidden character", "testdata/a:b", "", "invalid char ':'"},
		{"names that differ in case only", "MAIN.go", "", "case-insensitive file name collision"},
		{"replace", "go.mod", "module m\nreplace a => ../a\n", "replace or exclude"},
		{"exclude", "go.mod", "module m\nexclude a v1.0.0\n", "replace or exclude"},
		{"replace in a nested module", "tools/go.mod", "module m/tools\nreplace m => ..\n", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			writeFile(t, dir, "go.mod", "module m\n")
			writeFile(t, dir, "main.go", "package main\n")
			writeFile(t, dir, test.file, test.text)
			expect(t, checkInstallable(dir), test.want)
		})
	}
}

// writeFile writes an executable file below dir, and creates its directory.
func writeFile(t *testing.T, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}
