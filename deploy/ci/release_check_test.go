//go:build e2e

package ci

import (
	"slices"
	"strings"
	"testing"
)

// fakeSuites replace the real ones. Each calls go with its name.
const fakeSuites = `
steps='a 1m A
b/1 1m B
b/2 1m B'
step_a() { run go a; }
step_b() { run go b/$1; }
`

// releaseCheck runs the release check with a script in the place of go. It must start the given suites, end as expected and print
// the given texts.
type releaseCheck func(goScript, args, started string, pass bool, texts ...string)

// newReleaseCheck returns a committed repository with the fake suites, and further lines in their file.
func newReleaseCheck(t *testing.T, lines ...string) (*repository, releaseCheck) {
	r, check := newCheck(t, releaseScript)
	r.write(suitesScript, treeFile(t, suitesScript)+fakeSuites+strings.Join(lines, "\n"))
	r.write("bin/version", "go1")
	r.commit()
	return r, func(goScript, args, started string, pass bool, texts ...string) {
		t.Helper()
		out, err := check("[ $1 != version ] || exec cat bin/version\n"+goScript, strings.Fields(args)...)
		got := captures(`(?m)^\+ go (.*)`, out)
		if strings.Contains(out, "started: ") { // side by side, so in any order
			slices.Sort(got)
		}
		if strings.Join(got, " ") != started || (err == nil) != pass {
			t.Fatalf("%q: want %q and success = %v, got %q and %v:\n%s", args, started, pass, got, err, out)
		}
		for _, text := range texts {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				t.Errorf("%q does not print %q:\n%s", args, text, out)
			}
		}
	}
}

// change commits another content of a file, and returns the commit.
func (r *repository) change(name string) string {
	r.write(name, r.must("git", "rev-parse", "HEAD"))
	return r.commit()
}

func TestReleaseCheck_ResumesAfterAnInterruption(t *testing.T) {
	r, check := newReleaseCheck(t)
	first := r.commit()
	check(`if [ $1 = b/1 ]; then kill $SCRIPT_PID; exec sleep 3600; fi`, "", "a b/1", false)
	check("", "status", "", false, "a passed on "+first[:12], "b/1 due; never passed")
	check("", "", "b/1 b/2", true, "3 of 3 suites have passed with the inputs of "+first)
	check("", "", "", true)
	check("", "status", "", true, "3 of 3")
	if left := r.must("git", "status", "--porcelain"); left != "" {
		t.Errorf("git sees %s", left)
	}

	r.change("main.go")
	check("", "status", "", false, "a due; last passed on "+first[:12])
	check("", "b/2", "b/2", true)
	check("", "resume b", "b/1", true)
	check("", "a b", "a b/1 b/2", true)
	check("", "a b/3", "", false, "unknown suite b/3")
}

func TestReleaseCheck_KeepsResultsUntilAnInputChanges(t *testing.T) {
	r, check := newReleaseCheck(t, "steps=$'a 1m A\\nreadme 1m R'", "step_readme() { run go readme; }")
	check("", "", "a readme", true)
	r.change("deploy/docs/fencing.md")
	check("", "", "", true)
	r.change("README.md")
	check("", "", "readme", true)
	r.change("a/new/kind.of-file")
	check("", "", "a readme", true)
	r.write("bin/version", "go2")
	check("", "", "a readme", true)

	r.must("sed", "-i", "s/run go a;/run go a again;/", suitesScript)
	r.commit()
	check("", "", "a again", true)
	r.must("sed", "-i", "s/^build_programs() {/& true;/", suitesScript)
	r.commit()
	check("", "", "a again readme", true)
}

func TestReleaseCheck_RemembersFailures(t *testing.T) {
	_, check := newReleaseCheck(t)
	check(`test $1 != a`, "", "a b/1 b/2", false, "a FAILED on", "To repeat: deploy/ci/release-check.sh a")
	check("", "", "a", true, "failed runs with these inputs: 1")
	check("false", "a", "a", false)
	check("", "status", "", false, "a FAILED on")
}

func TestReleaseCheck_FailureBlocksUntilTheSuitePassesAgain(t *testing.T) {
	r, check := newReleaseCheck(t)
	check("", "", "a b/1 b/2", true)
	r.change("main.go")
	check("false", "a", "a", false)
	r.must("git", "reset", "--hard", "HEAD^") // it has passed with these inputs, but before the failure
	check("", "status", "", false, "a FAILED on", "2 of 3")
	check("", "", "a", true)
	check("", "status", "", true)
}

func TestReleaseCheck_RunsSuitesSideBySide(t *testing.T) {
	r, check := newReleaseCheck(t, "side_by_side=^b steps=$'b/1 1m B\\nb/2 1m B\\na 1m A'",
		"build() { mkdir $1; echo once >>bin/builds; }", "step_b() { shared BUILT build; run go b/$1; }")
	// Each of b waits for the other one, and a fails if one of them is still running.
	const meet = `test $1 != a || { test -e bin/done1 -a -e bin/done2; exit; }
		test -d "$BUILT" || exit; touch bin/${1#b/}
		until test -e bin/1 -a -e bin/2; do sleep 0.05; done; touch bin/done${1#b/}; test $1 != b/2`
	check(meet, "", "a b/1 b/2", false, "a passed", "b/1 passed", "b/2 FAILED", "To repeat: deploy/ci/release-check.sh b/2")
	if builds := r.must("cat", "bin/builds"); builds != "once" {
		t.Errorf("builds: %q", builds)
	}

	// The output is complete only when the suites have ended, because they inherit descriptor 3.
	r.must("sed", "-i", "1i exec 3>&1", suitesScript)
	r.change("main.go")
	check(`if [ $1 = b/2 ]; then until test -e bin/asleep; do sleep 0.05; done; kill $SCRIPT_PID; fi; touch bin/asleep; exec sleep 3600`, "", "", false)
	check("", "status b/1", "", false, "b/1 due")
}

func TestReleaseCheck_FailsASuiteWhoseBuildFails(t *testing.T) {
	_, check := newReleaseCheck(t, "build() { mkdir $1; go build; true; }", "step_b() { shared BUILT build; run go b/$1; }")
	check("test $1 != build", "b", "", false, "b/1 FAILED", "b/2 FAILED")
	check("", "b", "b/1 b/2", true)
}

func TestReleaseCheck_CountsOnlyWhatTestedTheCommit(t *testing.T) {
	r, check := newReleaseCheck(t)
	check("", "b", "b/1 b/2", true)
	r.write("uncommitted", "")
	check("", "", "a b/1 b/2", false, "not recorded")
	check("", "a", "a", true, "not recorded")
	check("", "status b", "", false, "uncommitted changes")
	r.must("rm", "uncommitted")
	r.must("sh", "-c", "GULM_REQUIRE_TOOLS=0 PATH=$PWD/bin:$PATH "+releaseScript+" a")
	check("", "status", "", false, "a due; never passed", "2 of 3")
	check("git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m next", "a", "a", true, "not recorded")
}

func TestReleaseCheck_HasEachProcedure(t *testing.T) {
	r, _ := newCheck(t, releaseScript)
	r.write("deploy/ci/procedures/new.sh", "story_novel() { # a new one\n}\n")
	if list := r.must(releaseScript, "list"); !strings.Contains(list, "procedures/novel ") {
		t.Errorf("a new story is not listed:\n%s", list)
	}
}

func TestReleaseCheck_RequiresTheRecommendedKernel(t *testing.T) {
	const suite = "kernel/newest/nodes/core"
	stories := strings.Fields(inSuites(t, `names_in "$steps" | grep -qx "$1" && stories_of "$1"`, suite)[0])
	for _, story := range []string{"crash", "restart", "cut", "renaming", "busy"} {
		if !slices.Contains(stories, story) {
			t.Errorf("%s is not among the stories of %s: %q", story, suite, stories)
		}
	}
}

func TestBoot_TakesTheHostsMirror(t *testing.T) {
	r := newRepository(t)
	r.borrow("deploy/ci/steps.sh", "deploy/ci/debian.sh")
	r.write("mirrors", "# a comment\nhttp://listed.example/debian\tpriority:1\n")
	const command = `. deploy/ci/steps.sh; . deploy/ci/debian.sh; apt-get() { echo "$0"; }; host_mirror`
	for configured, want := range map[string]string{
		"http://a.example/debian/\nhttp://b.example/debian/": "http://a.example/debian",
		"mirror+file:" + r.dir + "/mirrors/":                 "http://listed.example/debian",
	} {
		if got := r.must("bash", "-c", command, configured); got != want {
			t.Errorf("%q gives %q, want %q", configured, got, want)
		}
	}
	r.fails("apt has no source", "bash", "-c", command, "")
}
