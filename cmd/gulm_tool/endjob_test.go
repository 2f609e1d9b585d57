//go:build e2e

package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
)

func TestEndJob(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "end-job/done.txt", 0, on(c, "end-job", "report"))
	golden(t, c, "end-job/no-token.txt", 2, on(c, "end-job", "--token", "0", "report"))
	golden(t, c, "end-job/kernel.txt", 5, on(c, "end-job", "--lockspace", "dlm:data", "report"))
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Refuse = map[string]error{"EndJob": gulmerr.New(gulmerr.ErrInUse, "the lock has 2 holders")}
	})
	golden(t, c, "end-job/several.txt", 5, on(c, "end-job", "report"))
}

// stubbornJob returns a cluster in which another operator's order is being carried out, and ends in SIGKILL after some time.
func stubbornJob(t *testing.T, lasts time.Duration) *tooltest.Cluster {
	c := tooltest.Start(t, 1, nil)
	var found time.Time
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.JobIsEnding = true
		s.Before = func(method string, s *tooltest.Script) {
			if method != "EndJob" {
				return
			}
			if found.IsZero() {
				found = time.Now()
			} else if time.Since(found) >= lasts {
				s.Refuse = map[string]error{method: &gulmerr.Error{Sentinel: gulmerr.ErrNotPending, Meta: map[string]string{gulmerr.MetaKilled: "true"}}}
			}
		}
	})
	return c
}

func TestEndJob_SaysWhatItWaitsForAndThatItHasKilled(t *testing.T) {
	t.Parallel()
	for file, flags := range map[string][]string{"killed.txt": nil, "killed-now.txt": {"--now"}} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			c, now := stubbornJob(t, 6*time.Second), len(flags) > 0
			golden(t, c, "end-job/"+file, 0, on(c, append([]string{"end-job", "report"}, flags...)...))
			orders := slices.DeleteFunc(c.Servers[0].Requests(), func(r string) bool { return strings.Contains(r, "dry_run") })
			if len(orders) == 0 || (len(orders) > 1) != now || strings.Contains(orders[0], "now:true") != now {
				t.Errorf("want one order, or repeated ones with --now: %q", orders)
			}
		})
	}
	c := stubbornJob(t, 0)
	golden(t, c, "end-job/killed.json", 0, on(c, "end-job", "--json", "report"))
}

func TestLeftover_IsNamedUntilItIsEnded(t *testing.T) {
	h := newDevHost(t, "tmp")
	const want = `finished; kept by sleep[PID]
finished; kept by sleep[PID]
is kept by sleep[PID]; another run was skipped
--command-only
ended sh[PID] on n1
All is well
`
	h.run(0, want, "--", "sh", "-ec", `
show() { tr -s ' \n' '  ' | sed 's/\[[0-9]*\]/[PID]/g' | grep -o "$@"; }
gulm_tool run --lock job -- sh -c 'nohup sleep 1000 >/dev/null 2>&1 &' 2>/dev/null
until gulm_tool locks | show 'finished; kept by sleep[^ ]*'; do sleep 0.1; done
gulm_tool run --lock job --wait 0 -- true 2>&1 | show 'finished; kept by [^)]*'
until gulm_tool status >status; grep -q skipped status; do sleep 0.5; done
show -e 'is kept by [^.]*' -e --command-only <status
$(grep -o 'gulm_tool end-job.*' status) 2>/dev/null | show 'ended [^;]*'
gulm_tool status | show 'All is well'`)
	h.expectClean()
}
