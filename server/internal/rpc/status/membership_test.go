package status

import (
	"slices"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/view"
)

// TestViewWaits_readyViewWaitsForNothing although nothing is confirmed in it.
func TestViewWaits_readyViewWaitsForNothing(t *testing.T) {
	v := &view.View{Number: 1, Phase: view.Starting, Members: []view.Member{{NodeID: member.NodeID{Node: "n1"}, Standing: view.Present}}}
	if got := viewWaits(state.New(), v); !slices.Equal(got, []string{"node n1, which has not recovered yet"}) {
		t.Errorf("starting view waits for %q", got)
	}
	v.Phase = view.Ready
	if got := viewWaits(state.New(), v); got != nil {
		t.Errorf("ready view waits for %q", got)
	}
}

func TestViewWaits_NamesWaitingJoinsAndLeaves(t *testing.T) {
	const prefix = `change of the members of lockspace "fs": `
	members := MembersToWire([]view.Member{
		{NodeID: member.NodeID{Node: "n1"}},
		{NodeID: member.NodeID{Node: "n2"}, Standing: view.Leaving},
		{NodeID: member.NodeID{Node: "n3"}, Standing: view.Joining},
	})
	for phase, want := range map[view.Phase][]string{
		view.Stopping: nil,
		view.Starting: {prefix + "node n2 leaves when all members have recovered", prefix + "node n3 joins when all members have recovered"},
	} {
		var got []string
		for _, w := range diagnosis.MemberWaits([]*gulmv1.LockspaceInfo{{Lockspace: "fs", View: &gulmv1.ViewInfo{Phase: gulmv1.ViewPhase(phase), Members: members}}}) {
			got = append(got, w.GetText())
		}
		if !slices.Equal(got, want) {
			t.Errorf("phase %d: %q, want %q", phase, got, want)
		}
	}
}
