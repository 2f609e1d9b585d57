package ci

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

const checkScript = "deploy/ci/check.sh"

// newCheck returns a repository with check.sh, and a function that runs it with a shell script in the place of the go command.
func newCheck(t *testing.T) (*repository, func(goScript string, args ...string) (string, error)) {
	t.Helper()
	r := newRepository(t)
	r.borrow(checkScript)
	return r, func(goScript string, args ...string) (string, error) {
		r.write("bin/go", "#!/bin/sh\n"+goScript+"\n")
		const command = `unset GULM_REQUIRE_TOOLS; PATH=$PWD/bin:$PATH exec "$0" "$@"`
		return r.run("sh", append([]string{"-c", command, checkScript}, args...)...)
	}
}

func TestCheck_Steps(t *testing.T) {
	const twin, bulk = "echo '--- PASS: TestTwin (1s)';", "echo '--- PASS: TestTwin_bulk (1s)';"
	for _, test := range []struct {
		name, goScript, args string
		pass                 bool
		want                 string
	}{
		{"all named tests pass", twin + bulk, "twins", true, "all 1 steps passed"},
		{"a named test is gone", bulk, "twins", false, "TestTwin did not pass"},
		{"a named test is skipped", twin + bulk + "echo '--- SKIP: TestTwin (0s)'", "twins", false, "a test was skipped"},
		{"a package has none", twin + bulk + "echo 'ok a [no tests to run]'", "twins", false, "none of these tests"},
		{"go test fails afterwards", twin + bulk + "exit 1", "twins", false, "FAILED: twins"},
		{"the first command of a step fails", `test "$*" != "vet -tags e2e ./..."`, "vet", false, "FAILED: vet"},
		{"a step after a failure", `test "$1" != build`, "build vet", false, "--- ok: vet"},
		{"a step leaves a file", "touch left", "build", false, "the step changed the tree"},
		{"tools are required", "echo required=$GULM_REQUIRE_TOOLS", "build", true, "required=1"},
		{"quick requires none", `test "$GULM_REQUIRE_TOOLS" = 0 && case "$*" in *Next*) echo '--- PASS: TestNext (1s)'; esac`, "quick", true, "+ go test ./..."},
		{"unknown step", "", "build biuld", false, "unknown step biuld"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, check := newCheck(t)
			out, err := check(test.goScript, strings.Fields(test.args)...)
			if (err == nil) != test.pass || !strings.Contains(out, test.want) {
				t.Errorf("want success = %v and %q, got %v:\n%s", test.pass, test.want, err, out)
			}
		})
	}
}

func TestCheck_LongStepsRunOnRequest(t *testing.T) {
	_, check := newCheck(t)
	for args, wantLong := range map[string]bool{"": false, "all": true} {
		out, _ := check("", strings.Fields(args)...) // it fails, since the repository lacks the other scripts
		if !strings.Contains(out, "=== soak:") || strings.Contains(out, "=== twins:") != wantLong {
			t.Errorf("check.sh %s:\n%s", args, out)
		}
	}
}

func TestCheck_EndsStepAtItsLimit(t *testing.T) {
	r, check := newCheck(t)
	r.must("sed", "-i", "-E", "s/^build +[0-9]+m/build 0.2s/", checkScript)
	// The output is complete only when sleep has closed it too.
	out, err := check(`if [ "$1" = build ]; then sleep 3600; fi`, "build", "vet")
	if err == nil || !strings.Contains(out, "timeout after 0.2s") || !strings.Contains(out, "--- ok: vet") {
		t.Errorf("%v:\n%s", err, out)
	}
}

// A function without a row in the table would never run.
func TestCheck_ListsEveryStep(t *testing.T) {
	r, _ := newCheck(t)
	names := func(pattern, text string) (all []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			all = append(all, match[1])
		}
		return all
	}
	listed := names(`(?m)^(\w+) +\d+m `, r.must(checkScript, "list"))
	defined := names(`(?m)^step_(\w+)\(\)`, r.must("cat", checkScript))
	if len(listed) == 0 || !slices.Equal(listed, defined) {
		t.Errorf("steps with a time limit: %q\nfunctions: %q", listed, defined)
	}
}
