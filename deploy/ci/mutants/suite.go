package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// confinement runs a command as the user nobody, where it sees no other process and no network. All that it has started ends with it.
// The shell stays as the first process of the namespace, which reaps orphans and ignores signals. The temporary directory gets a path as short
// as /tmp, because tests put sockets deep below it.
var confinement = []string{
	"unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--net",
	"sh", "-c", `mount --bind "$TMPDIR" /mnt && ip link set lo up && TMPDIR=/mnt setpriv --reuid 65534 --regid 65534 --clear-groups "$@"; exit $?`, "sh",
}

// surveyLimit ends a test without a mutant. A longer test is too slow to be run for each mutant.
const surveyLimit = time.Minute

// suite runs the tests of one package.
type suite struct {
	goPackage
	work, overlay string
	confine       []string
	// pattern selects its tests.
	pattern string
	// built: the binary exists, and unsurveyed has the names of its tests that have not run yet.
	built      bool
	unsurveyed []string
	// tests has those that have passed without a mutant.
	tests []*test
}

type test struct {
	name string
	// took is its duration without a mutant, and reaches has the numbers of the mutants that would have changed that run.
	took    time.Duration
	reaches map[int]bool
}

// newSuites returns the suites with the smallest binaries first. Their tests are the quickest, and the closest to the code.
func newSuites(packages []goPackage, work, overlay string, o options) ([]*suite, error) {
	var suites []*suite
	for _, p := range packages {
		if len(p.links) > 0 && (o.in == "" || filepath.Clean(o.in) == p.dir) {
			suites = append(suites, &suite{goPackage: p, work: work, overlay: overlay, confine: o.confine, pattern: cmp.Or(o.run, "^(Test|Fuzz)")})
		}
	}
	if len(suites) == 0 {
		return nil, fmt.Errorf("-in %s: that is not a package with tests in %s/scope.toml", o.in, listDirectory)
	}
	slices.SortStableFunc(suites, func(a, b *suite) int { return len(a.links) - len(b.links) })
	return suites, nil
}

func (s *suite) binary() string {
	return filepath.Join(s.work, strings.ReplaceAll(s.dir, "/", "+"), filepath.Base(s.dir)+".test")
}

// build compiles the test binary, and returns the names of its tests.
func (s *suite) build(ctx context.Context) ([]string, error) {
	if _, err := output(ctx, "go", "test", "-c", "-vet=off", buildTags, "-ldflags=-s -w", "-overlay", s.overlay, "-o", s.binary(), "./"+s.dir); err != nil {
		return nil, err
	}
	out, err := s.execute(ctx, surveyLimit, "", "-test.list="+s.pattern)
	if err != nil {
		return nil, fmt.Errorf("list the tests of %s: %w\n%s", s.dir, err, out)
	}
	return slices.DeleteFunc(strings.Fields(out), func(name string) bool {
		return !strings.HasPrefix(name, "Test") && !strings.HasPrefix(name, "Fuzz")
	}), nil
}

// survey runs a test without a mutant, and records which mutants it reaches.
func (s *suite) survey(ctx context.Context, name string) (*test, error) {
	record, err := os.CreateTemp(s.work, "reached")
	if err != nil {
		return nil, err
	}
	defer os.Remove(record.Name())
	if err := errors.Join(record.Chmod(0o666), record.Close()); err != nil {
		return nil, err
	}
	began := time.Now()
	if _, err := s.execute(ctx, surveyLimit, record.Name(), "-test.run=^"+name+"$"); err != nil {
		return nil, err
	}
	t := &test{name: name, took: time.Since(began), reaches: map[int]bool{}}
	numbers, err := os.ReadFile(record.Name())
	for word := range strings.FieldsSeq(string(numbers)) {
		number, wrong := strconv.Atoi(word)
		t.reaches[number], err = true, errors.Join(err, wrong)
	}
	return t, err
}

// outcome is what a test does with a mutant.
type outcome string

const (
	passes outcome = "passes"
	fails  outcome = "fails"
	// hangs can also mean that the machine has become much busier since the survey.
	hangs outcome = "hangs"
)

func (s *suite) try(ctx context.Context, t *test, number int) (outcome, error) {
	began, limit := time.Now(), 3*time.Second+4*t.took
	_, err := s.execute(ctx, limit, strconv.Itoa(number), "-test.run=^"+t.name+"$")
	_, failed := errors.AsType[*exec.ExitError](err)
	switch {
	case err != nil && time.Since(began) >= limit:
		return hangs, ctx.Err()
	case failed:
		return fails, ctx.Err()
	}
	return passes, err
}

// execute runs the test binary with a value for selector.
func (s *suite) execute(ctx context.Context, limit time.Duration, selected, flag string) (string, error) {
	temporary, err := os.MkdirTemp(s.work, "tmp") // a test that is killed leaves its files behind
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(temporary)
	if err := os.Chmod(temporary, os.ModeSticky|0o777); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	words := append(slices.Clone(s.confine), s.binary(), "-test.short", "-test.failfast", flag)
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Dir, cmd.WaitDelay = s.dir, time.Second
	cmd.Env = []string{
		"PATH=/usr/bin:/bin:/usr/sbin:/sbin", "HOME=" + temporary, "TMPDIR=" + temporary, selector + "=" + selected,
		"RAPID_NOFAILFILE=1", "RAPID_SHRINKTIME=0s", // rapid would shrink each failure and store it in the tree
	}
	var out beginning
	cmd.Stdout, cmd.Stderr = &out, &out
	err = cmd.Run()
	return string(out), err
}

// beginning keeps the first megabyte that is written to it. A mutant may print without end.
type beginning []byte

func (b *beginning) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), 1<<20-len(*b))]...)
	return len(p), nil
}
