//go:build e2e

package soak

import (
	"strings"
	"testing"
)

func TestCheckEvents_FindsMissingEventAndViolation(t *testing.T) {
	const turn = "n1-client.1 resume broken\nkernel-n3-app.2 canceled\nkernel-n3-app.2 timed out\nkernel-n3-app.2 weakened\n"
	events := strings.Repeat(turn, eventsPerFault)
	if counts, violation := checkEventCounts(events), checkViolations(events); counts != nil || violation != nil {
		t.Errorf("a good run fails: %v, %v", counts, violation)
	}
	for line := range strings.Lines(turn) {
		if checkEventCounts(strings.Replace(events, line, "", 1)) == nil {
			t.Errorf("too few of %q pass", line)
		}
	}
	const planted = "kernel-n3-app.2 violation: planted"
	if err := checkViolations(turn + planted + "\n" + turn); err == nil || err.Error() != planted {
		t.Errorf("got %v, want %s", err, planted)
	}
}
