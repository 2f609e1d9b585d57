//go:build e2e

package ci

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	checkScript   = "deploy/ci/check.sh"
	releaseScript = "deploy/ci/release-check.sh"
	suitesScript  = "deploy/ci/suites.sh"
)

// newCheck returns a repository with the scripts, and a function that runs one with a shell script in the place of the go command.
func newCheck(t *testing.T, script string) (*repository, func(goScript string, args ...string) (string, error)) {
	t.Helper()
	r := newRepository(t)
	r.borrow(checkScript, releaseScript, suitesScript, "deploy/ci/runner.sh", "deploy/ci/inputs.sh", "deploy/ci/procedures/disasters.sh")
	for _, other := range []string{"lint", "packages", "procedures", "gfs2"} {
		r.write("deploy/ci/"+other+".sh", "#!/bin/sh\nexec go "+other+"\n")
	}
	r.write(".gitignore", "/bin\n")
	r.commit()
	return r, func(goScript string, args ...string) (string, error) {
		r.write("bin/go", "#!/bin/sh\n"+goScript+"\n")
		const command = `unset GULM_REQUIRE_TOOLS; GULM_SEED=7 SCRIPT_PID=$$ PATH=$PWD/bin:$PATH exec "$0" "$@"`
		return r.run("sh", append([]string{"-c", command, script}, args...)...)
	}
}

func TestCheck_Steps(t *testing.T) {
	const passed = "echo '--- PASS: TestSimulation_resumes (1s)';"
	for _, test := range []struct {
		name, goScript, args string
		pass                 bool
		want                 string
	}{
		{"a named test passes", passed, "race", true, "all 1 steps passed"},
		{"a named test is gone", "", "race", false, "TestSimulation_resumes did not pass"},
		{"a named test is skipped", passed + "echo '--- SKIP: TestSimulation_resumes (0s)'", "race", false, "a test was skipped"},
		{"a package has none", passed + "echo 'ok a [no tests to run]'", "race", false, "none of these tests"},
		{"go test fails afterwards", passed + `test "$2" != -v`, "race", false, "FAILED: race"},
		{"the first command of a step fails", `test "$1" != packages`, "packages", false, "restore\nfailed: deploy/ci/packages.sh"},
		{"the formatter fails", `test "$2" != gofumpt`, "static", false, "failed: check_format"},
		{"a step after a failed test", `test "$1" != packages`, "packages gfs2", false, "--- ok: gfs2"},
		{"a step leaves a file", "touch left", "gfs2", false, "the step changed the tree"},
		{"tools are required", "echo required=$GULM_REQUIRE_TOOLS", "gfs2", true, "required=1"},
		{"seeds are fixed", "echo seed=$GULM_SEED.", "gfs2", true, "seed=."},
		{"unknown step", "", "race raec", false, "unknown step raec"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, check := newCheck(t, checkScript)
			out, err := check(test.goScript, strings.Fields(test.args)...)
			if (err == nil) != test.pass || !strings.Contains(out, test.want) {
				t.Errorf("want success = %v and %q, got %v:\n%s", test.pass, test.want, err, out)
			}
		})
	}
}

func TestCheck_StaticFailureStopsTheRun(t *testing.T) {
	_, check := newCheck(t, checkScript)
	out, err := check(`test "$1" != vet`)
	if _, after, _ := strings.Cut(out, "--- FAILED: static"); err == nil || after == "" || strings.Contains(after, "===") || strings.Contains(out, "go test") {
		t.Errorf("%v:\n%s", err, out)
	}
}

func TestCheck_EndsStepAtItsLimit(t *testing.T) {
	r, check := newCheck(t, checkScript)
	r.must("sed", "-i", "-E", "s/^packages +[0-9]+m/packages 0.2s/", checkScript)
	// The output is complete only when sleep has closed it too.
	out, err := check(`if [ "$1" = packages ]; then sleep 3600; fi`, "packages", "gfs2")
	if err == nil || !strings.Contains(out, "timeout after 0.2s") || !strings.Contains(out, "--- ok: gfs2") {
		t.Errorf("%v:\n%s", err, out)
	}
}

// A function without a row in the table would never run.
func TestCheck_ListsEveryStep(t *testing.T) {
	r, _ := newCheck(t, checkScript)
	for script, source := range map[string]string{checkScript: checkScript, releaseScript: suitesScript} {
		listed := slices.Compact(sorted(captures(`(?m)^(\w+)\S* +\d+m `, r.must(script, "list"))))
		defined := sorted(captures(`(?m)^step_(\w+)\(\)`, r.must("cat", source)))
		if len(listed) == 0 || !slices.Equal(listed, defined) {
			t.Errorf("steps with a time limit: %q\nfunctions: %q", listed, defined)
		}
	}
}

// captures returns the first group of each match.
func captures(pattern, text string) (all []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, match[1])
	}
	return all
}
