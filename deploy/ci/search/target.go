package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// tags selects the end-to-end tier, which has all tests at full size.
const tags = "e2e"

// target is a fuzz target or a seeded test.
type target struct {
	// dir is the package as an argument of go test.
	dir, name string
	binary    string
	// seeds is the target's own, so that its seeds do not depend on how fast the other targets run.
	seeds *rand.Rand

	// The search's mutex guards these. A target that has failed or was skipped does not run again.
	spent                     time.Duration
	passed                    int
	reserved, failed, skipped bool
}

func (t *target) isFuzz() bool { return strings.HasPrefix(t.name, "Fuzz") }

// tags returns the build tags of the target. Tests of the next level pass without its tag, but then test nothing new.
func (t *target) tags() string {
	if strings.HasSuffix(t.name, "_nextLevel") {
		return tags + ",nextlevel"
	}
	return tags
}

func (t *target) String() string { return t.dir + " " + t.name }

// outcome is the result of one run.
type outcome struct {
	output string
	// replay is the command that repeats a failure, and empty otherwise.
	replay  string
	skipped bool
}

var (
	failingInput = regexp.MustCompile(`Failing input written to testdata/fuzz/(\S+)`)
	// The fuzzer sometimes reports the end of its time as an error. A real failure has a position, or an input.
	fuzzTimeEnded = regexp.MustCompile(`--- FAIL: \S+ \(.*\)\n +context deadline exceeded\n`)
)

// fuzz runs a fuzz target on one CPU. Inputs that reach new code are kept in corpus for later searches.
func (t *target) fuzz(ctx context.Context, limit time.Duration, corpus string) outcome {
	out, err := t.execute(ctx, nil, "-test.run=^$", "-test.fuzz=^"+t.name+"$", "-test.parallel=1", "-test.fuzztime="+limit.String(),
		"-test.fuzzminimizetime=100x", "-test.fuzzcachedir="+filepath.Join(corpus, t.dir))
	if input := failingInput.FindStringSubmatch(out); input != nil {
		return outcome{output: out, replay: fmt.Sprintf("go test -tags %s %s -run '^%s$'", t.tags(), t.dir, input[1])}
	}
	if err != nil && !fuzzTimeEnded.MatchString(out) {
		return outcome{output: out, replay: fmt.Sprintf("go test -tags %s %s -run '^$' -fuzz '^%s$' -fuzztime %v", t.tags(), t.dir, t.name, limit)}
	}
	return outcome{skipped: t.wasSkipped(out)}
}

// trySeed runs a seeded test once. exact says that its binary has the seeded runtime.
func (t *target) trySeed(ctx context.Context, first int, exact bool) outcome {
	seed := fmt.Sprint("GULM_SEED=", first)
	args, flags := []string{"-test.timeout=10m", "-test.run=^" + t.name + "$"}, ""
	if exact {
		args = append(args, "-test.cpu=1", "-test.parallel=1")
		flags = ` -overlay "$(go run ` + seededTool + `)" -vet=off -cpu 1 -parallel 1`
	}
	// The seeded runtime reads only the first seed, so a later schedule would run in another order when it is repeated alone.
	count := ""
	if t.name == simulator {
		args, count = append(args, "-schedules=1"), " -schedules 1"
	}
	out, err := t.execute(ctx, []string{seed}, args...)
	if err != nil {
		return outcome{output: out, replay: fmt.Sprintf("%s go test -count=1 -tags %s%s %s -run '^%s$'%s", seed, t.tags(), flags, t.dir, t.name, count)}
	}
	return outcome{output: out, skipped: t.wasSkipped(out)}
}

func (t *target) wasSkipped(out string) bool { return strings.Contains(out, "--- SKIP: "+t.name+" ") }

func (t *target) execute(ctx context.Context, env []string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, t.binary, append(args, "-test.v")...)
	cmd.Dir = t.dir
	cmd.Env = append(cmd.Environ(), env...)
	// An interruption must also end the daemons and fuzzing workers of the test.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		out = fmt.Appendln(out, err)
	}
	return string(out), err
}
