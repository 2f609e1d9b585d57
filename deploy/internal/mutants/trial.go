package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// trials runs tests with one mutant at a time.
type trials struct {
	dir, overlay string
	// built is the package whose test binary is in dir.
	built string
	// sound has the tests of that package that have passed without a mutant.
	sound map[string]bool
}

var (
	failedTest = regexp.MustCompile(`--- FAIL: (\S+)`) // a child process may have begun the line
	crash      = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)
)

func (t *trials) binary() string { return filepath.Join(t.dir, "package.test") }

func (t *trials) build(ctx context.Context, pkg string) error {
	if t.built == pkg {
		return nil
	}
	out, err := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", t.overlay, "-o", t.binary(), "./"+pkg).CombinedOutput()
	if err != nil {
		return fmt.Errorf("compile %s: %w\n%s", pkg, err, out)
	}
	t.built, t.sound = pkg, map[string]bool{}
	return nil
}

// compile builds the edited packages. An entry can still match its file after a name that it uses is gone.
func compile(ctx context.Context, overlay string, mutants []mutant) error {
	var packages []string
	for _, m := range mutants {
		packages = append(packages, "./"+filepath.Dir(m.File))
	}
	slices.Sort(packages)
	args := append([]string{"build", "-overlay", overlay, "-o", os.DevNull}, slices.Compact(packages)...)
	if out, err := exec.CommandContext(ctx, "go", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("compile the mutants: %w\n%s", err, out)
	}
	return nil
}

// try returns how the mutant's test noticed it, or an error if it did not.
func (t *trials) try(ctx context.Context, m mutant) (string, error) {
	out, err := t.test(ctx, m, m.Name)
	top, _, _ := strings.Cut(m.Test, "/")
	switch {
	case err == nil && !regexp.MustCompile(`(?m)^--- PASS: `).MatchString(out):
		return "", fmt.Errorf("%s did not run in the default tier", top)
	case err == nil:
		return "", errors.New("not noticed by " + m.Test)
	case strings.Contains(out, "panic: test timed out"):
		return "", fmt.Errorf("%s hangs instead of failing", m.Test)
	}
	how := crash.FindString(out)
	if failed := failedTest.FindStringSubmatch(out); failed != nil {
		how = failed[1]
	}
	if how == "" {
		return "", fmt.Errorf("the test binary failed: %w\n%s", err, out)
	}
	if !t.sound[m.Test] {
		if out, err := t.test(ctx, m, ""); err != nil {
			return "", fmt.Errorf("%s also fails with the check in place:\n%s", m.Test, out)
		}
		t.sound[m.Test] = true
	}
	return how, nil
}

func (t *trials) test(ctx context.Context, m mutant, active string) (string, error) {
	pattern := "^(" + strings.ReplaceAll(m.Test, "/", ")$/^(") + ")$"
	cmd := exec.CommandContext(ctx, t.binary(), "-test.v", "-test.failfast", "-test.timeout=3m", "-test.run="+pattern)
	cmd.Dir = m.Package
	// rapid would shrink each failure and store it in the tree.
	cmd.Env = append(os.Environ(), selector+"="+active, "RAPID_NOFAILFILE=1", "RAPID_SHRINKTIME=0s")
	out, err := cmd.CombinedOutput()
	return string(out), err
}
