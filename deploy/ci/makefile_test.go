package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestMakefile: each target is one command of CONTRIBUTING.md or the README, and its script exists.
func TestMakefile(t *testing.T) {
	proctest.Need(t, "make")
	root := theModule(t).root
	var documents string
	for _, name := range []string{"CONTRIBUTING.md", "README.md"} {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		documents += string(text)
	}

	for _, target := range []string{"build", "test", "lint", "packages", "gate"} {
		t.Run(target, func(t *testing.T) {
			dir := t.TempDir()
			writeFile(t, dir, target, "") // a file of that name must not count as the result
			cmd := exec.Command("make", "--dry-run", "--file", filepath.Join(root, "Makefile"), target)
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + os.Getenv("PATH")} // without the variables of a make that runs this test
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}

			command := strings.TrimSpace(string(out))
			if !strings.Contains(documents, command) {
				t.Errorf("the command %q is not documented", command)
			}
			if program, _, _ := strings.Cut(command, " "); program != "go" {
				if _, err := exec.LookPath(filepath.Join(root, program)); err != nil {
					t.Error(err)
				}
			}
		})
	}
}
