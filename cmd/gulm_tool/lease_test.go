package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"lock_gulmd/cmd/gulm_tool/internal/wirejson"
	"lock_gulmd/cmd/internal/tool/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestLease_fence: a fence that was replaced by the end of a lease is shown as such.
func TestLease_fence(t *testing.T) {
	f := &gulmv1.Fence{
		Node: "fs01", Incarnation: 3, State: gulmv1.FenceState_FENCE_STATE_LEASE_ENDED, By: "its time-to-live of 30.000 s",
		Reason: "silent for 6s", SettledMs: 1_790_000_000_000,
	}
	if got := fenceWords(f); !strings.HasPrefix(got, "lease ended by its time-to-live of 30.000 s at ") {
		t.Errorf("nodeinfo says %q", got)
	}
	var out bytes.Buffer
	if err := printLedgers(&out, []*gulmv1.FenceLedger{{Node: "fs01", Fence: f}}); err != nil || !strings.Contains(out.String(), "lease ended") {
		t.Errorf("fence list says %q, %v", out.String(), err)
	}
	n := &gulmv1.Node{Leases: []*gulmv1.Lease{{Lockspace: "app", TimeMs: 30_000, LeftMs: 12_000, Locks: 2}}}
	got, err := json.Marshal(wirejson.Of(n))
	if err != nil || !bytes.Contains(got, []byte(`"leases":[{"lockspace":"app","time_ms":30000,"left_ms":12000,"locks":2}]`)) {
		t.Errorf("for programs it is %s, %v", got, err)
	}
}

func TestExpire_LeasesOnly(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) { s.Timeouts = &gulmv1.TimeoutsReply{ClusterLeaseMs: 30_000} })
	if r := on(c, "expire", "--yes", "fs01", "--reason", "hangs"); r.Code != 0 || !strings.Contains(flat(r.Stdout), "when its leases expire") {
		t.Errorf("%+v", r)
	}
}
