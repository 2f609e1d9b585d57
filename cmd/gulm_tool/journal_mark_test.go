package main

import (
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestWithdrawingMember_ShowsItsOwnJournal(t *testing.T) {
	m := &gulmv1.ViewMember{Node: "fs1", Journal: 1004, Standing: gulmv1.ViewStanding_VIEW_STANDING_WITHDRAWING}
	if text := kernelMember(m); !strings.Contains(text, "journal 3") {
		t.Errorf("the member is shown as %q, want journal 3", text)
	}
	for lockspace, want := range map[string]string{"dlm:data": "3", "application": "1003"} {
		if row := memberRow(&gulmv1.LockspaceInfo{Lockspace: lockspace}, m, ""); row[3] != want {
			t.Errorf("%s: the row is %q, want journal %s", lockspace, row, want)
		}
	}
}
