package main

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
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
	got, err := json.Marshal(wireJSON(n))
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

// No agent touches such a machine, and it may still run.
func TestLease_NoWordOfAFence(t *testing.T) {
	for _, test := range []struct {
		state    gulmv1.NodeState
		fence    gulmv1.FenceState
		noAgents bool
		operator bool
		want     string
	}{
		{gulmv1.NodeState_NODE_STATE_EXPIRED, gulmv1.FenceState_FENCE_STATE_WANTED, false, false, "fence pending, round 0"},
		{gulmv1.NodeState_NODE_STATE_EXPIRED, gulmv1.FenceState_FENCE_STATE_WANTED, true, false, "waits for its lease to end"},
		{gulmv1.NodeState_NODE_STATE_EXPIRED, gulmv1.FenceState_FENCE_STATE_WANTED, true, true, "waits for the operator"},
		{gulmv1.NodeState_NODE_STATE_FENCED, gulmv1.FenceState_FENCE_STATE_LEASE_ENDED, false, false, "timed out"},
		{gulmv1.NodeState_NODE_STATE_FENCED, gulmv1.FenceState_FENCE_STATE_SUCCEEDED, false, false, "fenced"},
	} {
		f := &gulmv1.Fence{Node: "fs01", State: test.fence}
		n := &gulmv1.Node{Name: "fs01", State: test.state, Fence: f, NoAgents: test.noAgents, AwaitsOperator: test.operator}
		if row := strings.Join(nodeRows([]*gulmv1.Node{n})[1], " "); !strings.Contains(row, test.want) {
			t.Errorf("the table says %q, want %q", row, test.want)
		}
		if !test.noAgents {
			continue
		}
		var out bytes.Buffer
		v := &view{Cluster: &diagnosis.Cluster{Best: &gulmv1.StatusReply{Nodes: []*gulmv1.Node{n}, PendingFences: []*gulmv1.Fence{f}}}}
		v.printFences(&out)
		if err := printNode(&out, n, nil); err != nil || strings.Contains(out.String(), "pending") {
			t.Errorf("status and nodeinfo say %q, %v", out.String(), err)
		}
	}
}

func TestLease_NoPendingFenceInTheLedger(t *testing.T) {
	for waitsFor, pending := range map[string]bool{"the first attempt": true, "lease of node fs01 to end": false} {
		n := &gulmv1.FenceLedger{Node: "fs01", Fence: &gulmv1.Fence{State: gulmv1.FenceState_FENCE_STATE_WANTED}, WaitsFor: waitsFor, AwaitsLease: !pending}
		var out bytes.Buffer
		err := errors.Join(printLedger(&out, n), printLedgers(&out, []*gulmv1.FenceLedger{n}))
		if err != nil || strings.Contains(out.String(), "pending") != pending || strings.Contains(out.String(), "wanted") != pending {
			t.Errorf("%s%v", &out, err)
		}
	}
}

func TestPause_WarnsWithLeasesOnly(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	for _, leaseMs := range []int64{0, 30_000} {
		c.Servers[0].Set(func(s *tooltest.Script) { s.Timeouts = &gulmv1.TimeoutsReply{ClusterLeaseMs: leaseMs} })
		if r := on(c, "fence", "pause", "--reason", "work"); r.Code != 0 || strings.Contains(flat(r.Stderr), "protects no job") != (leaseMs > 0) {
			t.Errorf("lease of %d ms: %+v", leaseMs, r)
		}
	}
}

func TestNodeRows_FailureIsNoLogoutAtAnOlderLevel(t *testing.T) {
	for how, want := range map[gulmv1.Departure]string{gulmv1.Departure_DEPARTURE_FAILED: "timed out", gulmv1.Departure_DEPARTURE_LOGGED_OUT: "logged out"} {
		if got := nodeRows([]*gulmv1.Node{{Name: "fs01", Departure: how}})[1][1]; got != want {
			t.Errorf("%v: %s", how, got)
		}
	}
}
