//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestExamples_PrintWhatTheManualShows(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../deploy/docs/scripts.md")
	if err != nil {
		t.Fatal(err)
	}
	for interpreter, file := range map[string]string{"/usr/bin/python3": "gulm_lock.py", "bash": "gulm_lock.sh", "node": "gulm_lock.mjs"} {
		example, err := filepath.Abs("../../deploy/examples/" + file)
		if err != nil {
			t.Fatal(err)
		}
		t.Run(file, func(t *testing.T) {
			interpreter := proctest.Need(t, interpreter)
			h := newDevHost(t, "tmp")
			if out := h.run(0, "", "--", interpreter, example); !strings.Contains(string(page), "```text\n"+out+"```") {
				t.Errorf("the manual does not show:\n%s", out)
			}
			out := h.run(0, "no node daemon listens", "--", "sh", "-c", `! GULM_SOCKET=/missing/socket "$@"`, "sh", interpreter, example)
			if strings.Contains(out, "step 1") {
				t.Errorf("it works without the lock:\n%s", out)
			}
			h.expectClean()
		})
	}
}

func TestLeader_PrintsAndWatches(t *testing.T) {
	h := newDevHost(t, "tmp")
	const want = `gulm_tool: no leader of "boss" in lockspace "jobs" has announced a value
status 4
db1:5432 none
none
leader 1 n1 db1:5432 none
none
`
	h.run(0, want, "--", "sh", "-ec", `exec 2>&1
gulm_tool leader boss || echo status $?
gulm_tool leader --watch boss >seen &
until [ -s seen ]; do sleep 0.05; done
gulm_tool run --lock boss --announce 'db1:5432
none' -- sh -c 'gulm_tool leader boss; until grep -q leader seen; do sleep 0.05; done'
until [ "$(wc -l <seen)" -ge 3 ]; do sleep 0.05; done
cat seen
! gulm_tool leader --watch boss >/dev/full`)
	h.expectClean()
}

func TestLeader_NeedsItsLockspaceButNoDaemon(t *testing.T) {
	h := newDevHost(t, "tmp")
	h.run(0, "4\none\none\ntwo\n", "--", "sh", "-ec", `
gulm_tool run --lockspace services --lock db --announce one -- sh -ec '
  gulm_tool leader db || echo $?
  gulm_tool leader db --lockspace services --lease 30s
  GULM_SOCKET=$TMPDIR/none/node.sock gulm_tool leader db --lockspace services
  gulm_tool run --lock db --announce two -- gulm_tool leader db' 2>/dev/null`)
	h.expectClean()
}

func TestWrongLockspace_IsAnsweredWithTheRightOne(t *testing.T) {
	h := newDevHost(t, "tmp")
	const want = `leader db: 4 services
leader db: 4 services
end-job db: 4 services
end-hold report: 4 nightly weekly
leader d: 4
end-job d: 4
end-hold d: 4
leader db --lockspace services: 0
end-hold report --lockspace weekly: 0
leader db: 4
end-job db --token 99999: 4
`
	h.run(0, want, "--", "sh", "-ec", `
cat >ask <<'END'
out=$(gulm_tool "$@" 2>&1)
echo "$*:" $? $(echo $out | grep -o -- '--lockspace [a-z]*' | cut -d ' ' -f 2)
END
gulm_tool run --lockspace nightly --lock report --min-hold 1h -- true
gulm_tool run --lockspace weekly --lock report --min-hold 1h -- true
gulm_tool run --lockspace services --lock db --announce one -- sh -c '
  sleep 2 # the hint may come from a standby
  sh ask leader db
  GULM_SOCKET=$TMPDIR/none/node.sock sh ask leader db
  sh ask end-job db
  sh ask end-hold report
  for command in leader end-job end-hold; do sh ask $command d; done
  sh ask leader db --lockspace services
  sh ask end-hold report --lockspace weekly
  gulm_tool run --lock db -- sh -c "sleep 2; sh ask leader db; sh ask end-job db --token 99999"'`)
	h.expectClean()
}

// The manual tells a service with long runs to add --announce, one host at a time.
func TestAnnounce_TakesTheSameLock(t *testing.T) {
	h := newDevHost(t, "tmp")
	h.run(0, "124\n0\n", "--", "sh", "-ec", `
gulm_tool run --lock worker -- sh -c 'until [ -e stop ]; do touch started; sleep 0.05; done' &
until [ -e started ]; do sleep 0.05; done
gulm_tool run --lock worker --announce new --wait 0 --quiet -- true || echo $?
touch stop
gulm_tool run --lock worker --announce new --quiet -- echo 0`)
	h.expectClean()
}

func TestLocks_ShowsTheSlotsOfAJob(t *testing.T) {
	h := newDevHost(t, "tmp")
	h.run(0, "jobs \"a\"\nslot 1\nslot 2\n2 jobs\nend\n", "--", "sh", "-ec", `
for lock in a a 'a (slot 2)'; do gulm_tool run --lock "$lock" --slots 2 --wait 0 --min-hold 1h -- true; done
gulm_tool locks a | awk '/^(jobs|[0-9])/ {print $1, $2} /^  (running|finished)/ {print "slot", $2}'; echo end`)
}

func TestRecipes_BadArgumentsAndNoDaemon(t *testing.T) {
	t.Setenv("GULM_SOCKET", filepath.Join(t.TempDir(), "node.sock"))
	for line, want := range map[string]struct {
		status int
		text   string
	}{
		"run --coprocess":                         {125, "needs --lock"},
		"run --coprocess --lock a true":           {125, "takes no command"},
		"run --coprocess --lock a --command-only": {125, "--command-only"},
		"run --coprocess --lock a":                {125, "no node daemon"},
		"run --coprocess --lock a -E 0":           {125, "-E 0"},
		"run --slots 2 true":                      {125, "no node daemon"},
		"run --lease 1m true":                     {125, "stop the job on all hosts"},
		"leader a --lease -1s":                    {2, "negative"},
		"leader a --json":                         {2, "no --json"},
		"leader " + strings.Repeat("x", 191):      {2, "want 1 to 190"},
		"leader a --watch":                        {3, "no node daemon"},
		"leader a":                                {3, "--server HOST"},
	} {
		r := run(strings.Fields(line)...)
		if r.Code != want.status || r.Stdout != "" || !strings.Contains(strings.Join(strings.Fields(r.Stderr), " "), want.text) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}
