package joblock

import (
	"maps"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestProcesses_NamesTheFirstRemainingProcess(t *testing.T) {
	left := &gulmv1.Keepers{Count: 2, Processes: []*gulmv1.Keeper{{Pid: 9, Name: []byte("gpg\nagent")}, {Pid: 10, Name: []byte("cat")}}}
	got := processes(&gulmv1.NodesReply{Nodes: []*gulmv1.Node{{Sessions: []*gulmv1.Session{
		{Session: 1, Process: "sh"},
		{Session: 2, Process: "sh", Keepers: &gulmv1.Keepers{HoldUntilMs: 1}},
		{Session: 3, Process: "sh", Keepers: left},
	}}}})
	if want := map[uint64]string{1: "sh", 2: "sh, finished", 3: "sh, finished; kept by gpg agent[9]"}; !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
