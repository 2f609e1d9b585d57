//go:build e2e

package ci

import (
	"strings"
	"testing"
)

const (
	freezeScript = "deploy/package/freeze.sh"
	goldenFile   = "server/internal/codec/testdata/golden.txt"
	levelsFile   = "ccs/testdata/levels.txt"
	protocolFile = "proto/list"
)

// newRelease returns a repository with a recorded release of level 1.
func newRelease(t *testing.T) *repository {
	t.Helper()
	r := newRepository(t)
	r.borrow(freezeScript)
	// The real protogen -list has its own tests. This one prints a file.
	r.write("go.mod", "module m\n")
	r.write("deploy/tools/protogen/main.go", `package main
import "os"
func main() { data, _ := os.ReadFile(os.Args[2] + "/list"); os.Stdout.Write(data) }
`)
	r.commit()
	for _, f := range [][3]string{
		{goldenFile, "log.txt", "command 1 A 01\n"},
		{levelsFile, "settings.txt", "cluster/name\n"},
		{protocolFile, "protocol.txt", "rpc A\n"},
	} {
		r.write(f[0], f[2])
		r.write("deploy/ci/released/"+f[1], f[2])
	}
	r.write("deploy/ci/released/level", "1\n")
	r.write("deploy/ci/released/commit", r.commit()+"\n")
	r.commit()
	return r
}

func TestFreeze_RecordsAdditions(t *testing.T) {
	r := newRelease(t)
	r.must(freezeScript, "HEAD") // a release without a new level

	r.write(goldenFile, "command 1 A 01\nlevel 2 command 2 B 02\n")
	r.write(levelsFile, "cluster/more level 2\ncluster/name\n")
	r.write(protocolFile, "rpc A\nrpc B\n")
	commit := r.commit()
	r.must(freezeScript, "HEAD")
	got := r.must("sh", "-c", "cd deploy/ci/released && cat commit level log.txt settings.txt protocol.txt")
	if want := commit + "\n2\n" + r.must("cat", goldenFile, levelsFile, protocolFile); got != want {
		t.Errorf("recorded\n%s\nwant\n%s", got, want)
	}

	r.write(levelsFile, "cluster/late level 2\ncluster/more level 2\ncluster/name\n")
	r.fails("give additions level 3", freezeScript, r.commit())
}

func TestFreeze_RejectsChangesToRelease(t *testing.T) {
	r := newRelease(t)
	start := r.must("git", "rev-parse", "HEAD")
	for _, test := range []struct{ file, text, want string }{
		{goldenFile, "command 1 A 02\n", "changes log.txt at a released level"},
		{goldenFile, "command 1 A 01\ncommand 2 B 02\n", "changes log.txt at a released level"},
		{levelsFile, "cluster/name level 2\n", "changes settings.txt at a released level"},
		{protocolFile, "rpc B\n", "lacks these released lines"},
		{"deploy/ci/released/commit", strings.Repeat("1", 40), "git fetch --unshallow"},
	} {
		r.must("git", "reset", "--hard", start)
		r.write(test.file, test.text)
		r.fails(test.want, freezeScript, r.commit())
		if changed := r.must("git", "status", "--porcelain"); changed != "" {
			t.Errorf("%q was rejected, but files changed: %s", test.text, changed)
		}
	}

	r.write("deploy/ci/released/commit", start)
	r.fails("does not descend from", freezeScript, start+"~1")
}

func TestFreeze_KeepsEarlierReleases(t *testing.T) {
	r := newRelease(t)
	r.write(versionFile, "1.0.0\n")
	first := r.commit()
	r.must(freezeScript, first)
	r.must(freezeScript, first) // adds no line

	r.write(goldenFile, "command 1 A 01\nlevel 2 command 2 B 02\n")
	r.fails("version of the earlier release 1.0.0", freezeScript, r.commit())
	r.write(versionFile, "1.1.0\n")
	second := r.commit()
	r.must(freezeScript, second)
	if got, want := r.must("cat", "deploy/ci/released/releases"), "1.0.0 1 "+first+"\n1.1.0 2 "+second; got != want {
		t.Errorf("recorded\n%s\nwant\n%s", got, want)
	}
}
