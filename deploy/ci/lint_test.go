package ci

import (
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestNewFiles(t *testing.T) {
	r := newRepository(t)
	r.borrow("deploy/ci/new-files.sh")
	write := func(name, word string) { r.write(name, strings.Repeat(word+"\n", 20)) }
	for _, name := range []string{"kept", "edited", "deleted", "to-move", "to-rewrite", "to-move-uncommitted"} {
		write(name, name)
	}
	r.write(".gitignore", "ignored\n")
	base := r.commit()
	if got := r.must("deploy/ci/new-files.sh", base); got != "" {
		t.Errorf("new files at the commit itself: %q", got)
	}

	write("edited", "other text")
	write("dir/new committed", "one")
	write("new-to-move", "two")
	write("new-deleted", "three")
	r.must("rm", "deleted")
	r.must("mv", "to-move", "dir/moved")
	r.must("mv", "to-rewrite", "rewritten")
	r.commit()
	write("rewritten", "nothing like before")
	r.must("mv", "new-to-move", "new-moved")
	r.commit()

	r.must("mv", "to-move-uncommitted", "moved-uncommitted")
	r.must("mv", "rewritten", "rewritten-moved-again")
	r.must("rm", "new-deleted")
	write("new-staged", "four")
	r.must("git", "add", "new-staged")
	write("new-untracked-ä", "five")
	write("ignored", "six")

	before := r.must("git", "status", "--porcelain")
	const want = "dir/new committed\nnew-moved\nnew-staged\nnew-untracked-ä"
	if got := r.must("deploy/ci/new-files.sh", base); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if after := r.must("git", "status", "--porcelain"); after != before {
		t.Errorf("git status changed from\n%s\nto\n%s", before, after)
	}
	r.fails("git fetch --unshallow", "deploy/ci/new-files.sh", strings.Repeat("1", 40))
}

func TestLint_ReportsNewFilesOnly(t *testing.T) {
	proctest.Long(t) // it compiles golangci-lint and actionlint
	for _, tool := range []string{"shellcheck", "pyflakes3", "mypy"} {
		proctest.Need(t, tool)
	}
	r := newRepository(t)
	r.borrow("deploy/ci/lint.sh", "deploy/ci/new-files.sh", "deploy/ci/golangci.yml", "deploy/ci/internal/go.mod", "deploy/ci/internal/go.sum")
	unchecked := func(header, name string) string {
		return header + "\n\npackage a\n\nimport \"os\"\n\nfunc " + name + "() {\n\tos.Chdir(\"" + name + "\")\n}\n"
	}
	const unquoted = "#!/bin/sh\nls $1\n"
	r.write("go.mod", "module m\n\ngo 1.27\n")
	r.write("nested/go.mod", "module m/nested\n\ngo 1.27\n")
	r.write("a/old.go", unchecked("", "Old"))
	r.write("a/before.go", unchecked("", "Moved"))
	r.write("old.sh", unquoted+"echo old\n")
	base := r.commit()

	r.must("mv", "a/before.go", "a/moved.go")
	r.write("a/clean.go", "package a\n")
	r.borrow(".github/workflows/ci.yml")
	r.write("clean.py", "n: int = 1\n")
	r.write("clean.sh", "#!/bin/sh\nls \"$1\"\n")
	r.must("deploy/ci/lint.sh", base)

	planted := map[string]string{
		"a/new.go":         unchecked("", "New"),
		"a/new_test.go":    unchecked("", "InTest"),
		"a/long_test.go":   unchecked("//go:build e2e", "Long"),
		"a/quick_test.go":  unchecked("//go:build !e2e", "Quick"),
		"a/next.go":        unchecked("//go:build nextlevel", "Next"),
		"a/unknown.go":     "//go:build unknown\n\npackage a\n",
		"nested/a/deep.go": unchecked("", "Deep"),
	}
	scripts := map[string]string{"new.sh": unquoted, "no-suffix": unquoted}
	workflows := map[string]string{
		".github/workflows/key.yml":   "on: push\njobs:\n  a:\n    runs-on: ubuntu-24.04\n    timeout: 90\n    steps:\n      - run: .ci/run\n",
		".github/workflows/input.yml": "on: push\njobs:\n  a:\n    runs-on: ubuntu-24.04\n    steps:\n      - uses: actions/checkout@v4\n        with: {depth: 0}\n",
	}
	// Each tool alone must make the script fail.
	for _, files := range []map[string]string{planted, scripts, workflows, {"unused.py": "import os\n"}, {"mistyped.py": "n: int = ''\n"}} {
		for name, text := range files {
			r.write(name, text)
		}
		out := r.fails("", "deploy/ci/lint.sh", base)
		for name := range files {
			if !strings.Contains(out, name+":") {
				t.Errorf("nothing is reported for %s:\n%s", name, out)
			}
			r.fails(name+":", "deploy/ci/lint.sh", base, "--", name)
		}
		r.must("deploy/ci/lint.sh", base, "--", "old.sh", "a/old.go", "a/clean.go")
		for name := range files {
			r.must("rm", name)
		}
		if strings.Contains(out, "old.") || strings.Contains(out, "moved.go") {
			t.Errorf("an old file is reported:\n%s", out)
		}
	}
}
