package runcmd

import (
	"log/slog"
	"strings"
	"testing"

	"lock_gulmd/client/jobtree"
)

func TestTrackingHandler_PrintsOnlyAMissingCgroup(t *testing.T) {
	for reason, want := range map[any]string{
		jobtree.NoCgroup("no daemon"):        "gulm_tool: warning: any words: no daemon\n",
		jobtree.NoCgroup(jobtree.CgroupsOff): "",
		"another warning":                    "",
	} {
		var out strings.Builder
		slog.New(trackingHandler{&out}).Warn("any words", "reason", reason)
		if out.String() != want {
			t.Errorf("%v: got %q, want %q", reason, out.String(), want)
		}
	}
}
