package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// repository is a scratch git repository for tests of the scripts that read history.
type repository struct {
	t   *testing.T
	dir string
}

func newRepository(t *testing.T) *repository {
	t.Helper()
	proctest.Need(t, "git")
	proctest.Need(t, "bash")
	r := &repository{t: t, dir: t.TempDir()}
	r.must("git", "init", "--quiet")
	return r
}

// run runs a command in the repository, without the user's git settings, and returns all its output.
func (r *repository) run(name string, args ...string) (string, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = r.dir
	cmd.Env = append(cmd.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1")
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (r *repository) must(name string, args ...string) string {
	r.t.Helper()
	out, err := r.run(name, args...)
	if err != nil {
		r.t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return out
}

// fails runs a command that must fail with want in its output.
func (r *repository) fails(want, name string, args ...string) string {
	r.t.Helper()
	out, err := r.run(name, args...)
	if err == nil || !strings.Contains(out, want) {
		r.t.Errorf("%s %q: want a failure with %q, got %v\n%s", name, args, want, err, out)
	}
	return out
}

func (r *repository) write(name, text string) {
	r.t.Helper()
	writeFile(r.t, r.dir, name, text)
}

// borrow copies files of this module to the same paths in the repository.
func (r *repository) borrow(names ...string) {
	r.t.Helper()
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join("../..", name))
		if err != nil {
			r.t.Fatal(err)
		}
		r.write(name, string(data))
	}
}

// commit commits all files and returns the hash.
func (r *repository) commit() string {
	r.t.Helper()
	r.must("git", "add", "--all")
	r.must("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--quiet", "--allow-empty", "--message=test")
	return r.must("git", "rev-parse", "HEAD")
}
