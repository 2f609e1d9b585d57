package console

import (
	"slices"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func TestOutages_TheShortestMeasurementCounts(t *testing.T) {
	elected := func(minute int64, server, term string) *gulmv1.ClusterEvent {
		return &gulmv1.ClusterEvent{Kind: "master_elected", StampMs: minute * 60_000, Node: server, Text: term}
	}
	master, wasCutOff := &gulmv1.StatusReply{OutageMs: map[uint64]int64{5: 25_000}}, &gulmv1.StatusReply{OutageMs: map[uint64]int64{5: 600_000}}
	c := &diagnosis.Cluster{Serving: master, Answers: []diagnosis.Answer{{Status: wasCutOff}, {Status: master}, {}}}
	p := &Picture{NowMs: 70 * 60_000, events: []*gulmv1.ClusterEvent{elected(1, "lk1", "term 2"), elected(20, "lk1", "term 3"), elected(30, "lk2", "term 5")}}
	var got []string
	for _, x := range outages(c, p) {
		got = append(got, x.Title+". "+x.Story)
	}
	want := []string{
		"lk1 was elected master again. No running lock server has seen for how long there was no master.",
		"lk2 was elected master in place of lk1. There was no master for about 25 s.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
