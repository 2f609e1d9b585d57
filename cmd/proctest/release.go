package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Release is a line of deploy/ci/released/releases.
type Release struct {
	// Version is a number such as 0.2.0.
	Version string
	// Level is the highest that the release supports.
	Level  uint32
	Commit string

	root string // of the repository
}

// Releases returns the releases that have levels, oldest first, and at least one. root is the top directory of the
// source tree. It needs no git.
func Releases(t testing.TB, root string) []Release {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, "deploy/ci/released/releases"))
	if err != nil {
		t.Fatal(err)
	}
	var all []Release
	for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		r := Release{root: root}
		if _, err := fmt.Sscan(line, &r.Version, &r.Level, &r.Commit); err != nil {
			t.Fatalf("release %q: %v", line, err)
		}
		all = append(all, r)
	}
	return all
}

// LatestRelease returns the release from which a rolling upgrade must work.
func LatestRelease(t testing.TB, root string) Release {
	t.Helper()
	all := Releases(t, root)
	return all[len(all)-1]
}

// Source unpacks the source tree of the release below dir, and returns its path. Go's build cache depends on that path, so
// consecutive tests should pass the same dir. Without the git history the test ends as with Missing.
func (r Release) Source(t testing.TB, dir string) string {
	t.Helper()
	git := Need(t, "git")
	Need(t, "tar")
	root, err := filepath.Abs(r.root)
	if err != nil {
		t.Fatal(err)
	}
	find := exec.CommandContext(t.Context(), git, "-c", "safe.directory=*", "-C", root, "cat-file", "-e", r.Commit)
	if out, err := find.CombinedOutput(); err != nil {
		Missing(t, "the released commit %s; get it with git fetch --unshallow: %v: %s", r.Commit, err, out)
	}
	source := filepath.Join(dir, "release-"+r.Version)
	unpack := exec.CommandContext(t.Context(), filepath.Join(root, "deploy/tools/migrate/unpack-release.sh"), root, r.Commit, source)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("unpack release %s: %v: %s", r.Version, err, out)
	}
	return source
}
