package ci

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

const versionFile = "cmd/internal/version/VERSION"

func treeFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", path))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// The changelog has a section for this tree, and then one for each recorded release.
func TestVersion_FollowsTheReleases(t *testing.T) {
	version, releases := treeFile(t, versionFile), proctest.Releases(t, "../..")
	want := []string{version}
	for _, r := range slices.Backward(releases) {
		if r.Version == version {
			t.Errorf("%s is released: write the next version to %s", version, versionFile)
		}
		want = append(want, r.Version)
	}
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^## (\S+)`).FindAllStringSubmatch(treeFile(t, "CHANGELOG.md"), -1) {
		got = append(got, m[1])
	}
	if !slices.Equal(got, want) {
		t.Errorf("CHANGELOG.md has the sections %q, want %q", got, want)
	}
	if last := releases[len(releases)-1]; last.Commit != treeFile(t, "deploy/ci/released/commit") || fmt.Sprint(last.Level) != treeFile(t, "deploy/ci/released/level") {
		t.Errorf("deploy/ci/released describes another release than %+v", last)
	}
}

// A number in these commands would label later trees as an earlier release.
func TestVersion_NotInDocumentedCommands(t *testing.T) {
	pages, err := filepath.Glob("../docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	labels := regexp.MustCompile(`(build\.sh |release\.sh |git tag v|VERSION=v?)\d+\.\d+\.\d+`)
	for _, page := range append(pages, "../../README.md", "../../CONTRIBUTING.md", "../package/container/Containerfile") {
		page = filepath.Join("deploy/ci", page)
		if command := labels.FindString(treeFile(t, page)); command != "" {
			t.Errorf("%s: %q must take the version from %s", page, command, versionFile)
		}
	}
}
