package main

import (
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestLockspaces_golden(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	golden(t, c, "lockspaces/none.txt", 0, on(c, "lockspaces"))
	member := func(node string, number uint32, journal uint32, standing gulmv1.ViewStanding) *gulmv1.ViewMember {
		return &gulmv1.ViewMember{Node: node, Number: number, Incarnation: 2, Joined: uint64(number), Journal: journal, Standing: standing}
	}
	disk := &gulmv1.LockspaceInfo{Lockspace: "gfs01", Nodes: []string{"fs01", "fs02", "fs03"}, View: &gulmv1.ViewInfo{
		Number: 5, Phase: gulmv1.ViewPhase_VIEW_PHASE_STOPPING, AgeMs: 2500, WaitsFor: []string{"node fs01, which has not stopped yet", "fence of node fs02 (fence_ipmilan, round 2)"},
		Members: []*gulmv1.ViewMember{
			member("fs01", 1, 1, gulmv1.ViewStanding_VIEW_STANDING_PRESENT), member("fs02", 2, 2, gulmv1.ViewStanding_VIEW_STANDING_EXPIRED),
		},
		Gone: []*gulmv1.ViewMember{member("fs03", 3, 0, gulmv1.ViewStanding_VIEW_STANDING_FENCED)},
	}}
	jobs := &gulmv1.LockspaceInfo{Lockspace: "jobs", Policy: gulmv1.Policy_POLICY_LEASE, Nodes: []string{"web1"}}
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Lockspaces = &gulmv1.LockspacesReply{Lockspaces: []*gulmv1.LockspaceInfo{disk, jobs}}
	})
	golden(t, c, "lockspaces/all.txt", 0, on(c, "lockspaces"))
	golden(t, c, "lockspaces/all.json", 0, on(c, "lockspaces", "--json"))
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Lockspaces = &gulmv1.LockspacesReply{Lockspaces: []*gulmv1.LockspaceInfo{disk}}
	})
	golden(t, c, "lockspaces/members.txt", 0, on(c, "lockspaces", "gfs01"))
}
