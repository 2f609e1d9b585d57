package main

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// The master repeats a fence_command that has failed. The hypervisor, which does not answer now, has reported off before.
func TestRunPlan_RemembersASuspendedMachine(t *testing.T) {
	plan := fence.Plan{Node: "fs01", Methods: []fence.Method{
		{Name: "vm", Steps: []fence.Step{{Device: "vc", Agent: "fence_virsh"}}},
		{Name: "dog", Steps: []fence.Step{{Device: "dog", Agent: fence.WatchdogAgent}}},
	}}
	for incarnation, refused := range map[uint64]bool{7: true, 6: false} {
		s := &servers{name: "fs01", node: &gulmv1.Node{
			State: gulmv1.NodeState_NODE_STATE_EXPIRED, Incarnation: 7, Physical: true, Sessions: []*gulmv1.Session{{WatchdogMs: 1000, ExpiryMs: 1000}},
		}}
		s.ledger = &gulmv1.FencesReply{Nodes: []*gulmv1.FenceLedger{{Node: "fs01", Manual: []*gulmv1.ManualFence{{
			Incarnation: incarnation,
			Attempts:    []*gulmv1.FenceAttempt{{Device: "vc", Agent: "fence_virsh off", Outcome: string(fence.OutcomeMayBeSuspended)}},
		}}}}}
		var out bytes.Buffer
		runPlan(t.Context(), &fence.Runner{Path: t.TempDir(), WaitDelay: time.Minute}, s, plan, &out, io.Discard)
		if strings.Contains(out.String(), "waiting does not reset a suspended machine") != refused {
			t.Errorf("seen off in incarnation %d:\n%s", incarnation, &out)
		}
	}
}
