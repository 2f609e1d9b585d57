package ci

import (
	"strings"
	"testing"
)

// newReleaseCheck returns a repository with the suites a, b/1 and b/2, each of which calls go with its name, and a function
// that runs the release check. That must start the given suites, end as expected and print the given texts.
func newReleaseCheck(t *testing.T) (*repository, func(goScript, args, started string, pass bool, texts ...string)) {
	r, check := newCheck(t, releaseScript)
	r.write(suitesScript, "steps='a 1m A\nb/1 1m B\nb/2 1m B'\nstep_a() { run go a; }\nstep_b() { run go b/$1; }\n")
	return r, func(goScript, args, started string, pass bool, texts ...string) {
		t.Helper()
		out, err := check(goScript, strings.Fields(args)...)
		if got := strings.Join(captures(`(?m)^\+ go (.*)`, out), " "); got != started || (err == nil) != pass {
			t.Fatalf("%q: want %q and success = %v, got %q and %v:\n%s", args, started, pass, got, err, out)
		}
		for _, text := range texts {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				t.Errorf("%q does not print %q:\n%s", args, text, out)
			}
		}
	}
}

func TestReleaseCheck_ResumesAfterAnInterruption(t *testing.T) {
	r, check := newReleaseCheck(t)
	first := r.commit()
	check(`if [ $1 = b/1 ]; then kill $SCRIPT_PID; exec sleep 3600; fi`, "", "a b/1", false)
	check("", "status", "", false, "a passed on "+first[:12], "b/1 due; never passed")
	check("", "", "b/1 b/2", true, "3 of 3 suites have passed on "+first)
	check("", "", "", true)
	check("", "status", "", true)
	if left := r.must("git", "status", "--porcelain"); left != "" {
		t.Errorf("git sees %s", left)
	}

	r.commit()
	check("", "status", "", false, "a due; last passed on "+first[:12])
	check("", "b/2", "b/2", true)
	check("", "resume b", "b/1", true)
	check("", "b", "b/1 b/2", true)
	check("", "a b/3", "", false, "unknown suite b/3")
}

func TestReleaseCheck_RemembersFailures(t *testing.T) {
	r, check := newReleaseCheck(t)
	r.commit()
	check(`test $1 != a`, "", "a b/1 b/2", false, "a FAILED on", "To repeat: deploy/ci/release-check.sh a")
	check("", "", "a", true, "failed runs on this commit: 1")
	check("false", "a", "a", false)
	check("", "status", "", false, "a FAILED on")
}

func TestReleaseCheck_CountsOnlyWhatTestedTheCommit(t *testing.T) {
	r, check := newReleaseCheck(t)
	r.commit()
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

func TestReleaseCheck_HasTheStories(t *testing.T) {
	r, _ := newCheck(t, releaseScript)
	r.borrow("deploy/ci/kernel/stories-coherence.sh", "deploy/ci/kernel/stories-orphans.sh",
		"deploy/ci/kernel/stories-oops.sh", "deploy/ci/kernel/stories-rename.sh", "deploy/ci/kernel/stories-torn.sh")
	list := r.must(releaseScript, "list", "kernel", "boot")
	for suite, want := range map[string]bool{
		"kernel/6.1/nodes/crash": true, "kernel/6.12/servers/crash": true, "boot/nodes/guide": true, "boot/nodes/pacemaker": true,
		"kernel/6.1/servers/resets": true, "kernel/6.1/nodes/resets": false,
		"kernel/6.1/servers/coherence": true, "kernel/6.1/servers/stale": true, "kernel/6.1/servers/orphans": true,
		"kernel/newest/nodes/crash": true, "boot/trixie/guide": true,
		"kernel/newest/nodes/busy": true, "kernel/6.12/nodes/busy": false, "kernel/6.1/nodes/busy": false,
		"kernel/6.12/servers/oops": true, "kernel/6.1/nodes/oops": false, "kernel/6.1/nodes/torn": true,
	} {
		if strings.Contains(list, suite+" ") != want {
			t.Errorf("want listed = %v for %s:\n%s", want, suite, list)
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
