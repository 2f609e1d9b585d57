//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/fence/fencetest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// TestNames_NotUTF8: lockspaces, resources and errors of a replay with any bytes are listed, while
// their node is logged in and after it has failed.
func TestNames_NotUTF8(t *testing.T) {
	const odd = "caf\xe9\x00\xff"
	bubble(t, gulmtest.ClusterOptions{Servers: fewServers}, func(t *testing.T, w *world) {
		w.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		r := w.login("n1", w.Master())
		r.attach(0)
		join := func(name string, policy gulmv1.Policy, lease uint32) uint32 {
			reply := r.do(&gulmv1.Request{Op: gulmv1.Op_OP_JOIN, Name: []byte(name), Policy: policy, LeaseMs: lease})[0]
			if reply.GetOutcome() != gulmv1.Outcome_OUTCOME_JOINED {
				t.Fatalf("join %q: %v", name, reply)
			}
			return reply.GetNumber()
		}
		spaces := []uint32{
			join("lease "+odd, gulmv1.Policy_POLICY_LEASE, 3_600_000), join("manual "+odd, gulmv1.Policy_POLICY_MANUAL, 0), join("fs "+odd, 0, 0),
		}
		for i, space := range spaces {
			r.do(&gulmv1.Request{Op: gulmv1.Op_OP_LOCK, Lock: uint64(i + 1), Lockspace: space, Name: []byte(odd), Mode: gulmv1.Mode_MODE_EX})
		}
		r.do(&gulmv1.Request{Op: gulmv1.Op_OP_MOUNT, Lockspace: spaces[2], Journals: 2})
		r.do(&gulmv1.Request{Op: gulmv1.Op_OP_RANGE_LOCK, Lock: 9, Lockspace: spaces[2], Name: []byte(odd), Mode: gulmv1.Mode_MODE_EX, RangeEnd: 9})

		w.listAll(t, 3)
		w.Await(time.Minute, "n1 to fail", func() bool { return w.member("n1").State == member.Expired })
		w.listAll(t, 3)
	})
}

// listAll makes every call that lists something.
func (w *world) listAll(t *testing.T, resources int) {
	t.Helper()
	admin, core := w.admin(w.Master()), w.core(w.Master())
	_, status := admin.Status(t.Context(), &gulmv1.StatusRequest{})
	_, journals := admin.Journals(t.Context(), &gulmv1.JournalsRequest{})
	_, fences := admin.Fences(t.Context(), &gulmv1.FencesRequest{})
	_, timeouts := admin.Timeouts(t.Context(), &gulmv1.TimeoutsRequest{})
	_, nodes := core.Nodes(t.Context(), &gulmv1.NodesRequest{})
	stream, watch := core.Watch(t.Context(), &gulmv1.WatchRequest{})
	if watch == nil {
		_, watch = stream.Recv()
	}
	for call, err := range map[string]error{
		"status": status, "journals": journals, "fences": fences, "timeouts": timeouts, "nodes": nodes, "watch": watch,
	} {
		if err != nil {
			t.Errorf("%s: %v", call, err)
		}
	}
	if list, err := w.locks(&gulmv1.LocksRequest{}); err != nil || len(list) != resources {
		t.Errorf("locks: %d resources, %v", len(list), err)
	}
}
