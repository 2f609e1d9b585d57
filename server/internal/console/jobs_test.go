package console

import (
	"fmt"
	"slices"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
)

func TestJobs_TroubleComesFirstAndFinishedOnesLast(t *testing.T) {
	var all []*gulmv1.Resource
	for i := range uint64(4) {
		r := held("jobs", fmt.Sprint("job", i))
		r.Job, r.Locks[0].Session, r.Locks[0].AgeMs = true, i, int64(i)
		all = append(all, r)
	}
	status := &gulmv1.StatusReply{Nodes: []*gulmv1.Node{{Name: "n1", Sessions: []*gulmv1.Session{
		{Session: 0, Keepers: &gulmv1.Keepers{HoldUntilMs: 1}}, {Session: 1, Stopped: true}, {Session: 2}, {Session: 3},
	}}}}
	var got []string
	for _, j := range ask(t, sources(status, all...), "").Jobs.Locks {
		got = append(got, j.Lock+" "+j.Holders[0].Doing)
	}
	if want := []string{"job1 is stopped", "job3 runs", "job2 runs", "job0 has finished"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestJobs_KilledOnesAreListedForADayAndStayInTheirPanel(t *testing.T) {
	now := time.Now()
	var events []*gulmv1.ClusterEvent
	for i := range 60 {
		stamp := now.Add(time.Duration(i-59) * time.Hour).UnixMilli()
		events = append(events, &gulmv1.ClusterEvent{Kind: "job_killed", StampMs: stamp, Lockspace: "a", Lock: "b"}, &gulmv1.ClusterEvent{Kind: "node_fenced", StampMs: stamp})
	}
	cfg := sources(&gulmv1.StatusReply{NowMs: now.UnixMilli()})
	cfg.Events = func() []*gulmv1.ClusterEvent { return events }
	a := ask(t, cfg, "panel=lock/61/62")
	if len(a.Jobs.Killed) != 10 || a.Cuts["killed"].Total != 24 || a.Jobs.Killed[0].AtMs != now.UnixMilli() || a.Cuts["panel.history"].Total != 60 {
		t.Errorf("%+v of %+v", a.Jobs.Killed, a.Cuts)
	}
}

func TestJobs_OfASilentNodeAreNotCountedAsRunning(t *testing.T) {
	r := held("jobs", "backup")
	r.Job = true
	silent := &gulmv1.Node{Name: "n1", State: gulmv1.NodeState_NODE_STATE_LOGGED_IN, Sessions: []*gulmv1.Session{{Session: 9, ExpiryMs: 1000, LastBeatMs: 2000}}}
	jobs := ask(t, sources(&gulmv1.StatusReply{Nodes: []*gulmv1.Node{silent}}, r), "").Jobs
	if jobs.Running != 0 || jobs.MayRun != 1 || jobs.Locks[0].Holders[0].Doing != "may still run" {
		t.Errorf("%+v", jobs)
	}
}

func TestJobs_SayFromWhenTheirHistoryIsWhole(t *testing.T) {
	const others, jobs = 10, 20 // when their events happened
	for _, c := range []struct {
		others, jobs int
		want         int64
	}{
		{state.MaxEvents - state.MaxJobEvents, state.MaxJobEvents - 1, 0},
		{1, state.MaxJobEvents, jobs},
		{state.MaxEvents - state.MaxJobEvents, state.MaxJobEvents, jobs},
		{state.MaxEvents - 1, 1, others},
	} {
		cfg := sources(&gulmv1.StatusReply{})
		cfg.Events = func() []*gulmv1.ClusterEvent {
			return slices.Concat(
				slices.Repeat([]*gulmv1.ClusterEvent{{Kind: "node_logged_in", StampMs: others}}, c.others),
				slices.Repeat([]*gulmv1.ClusterEvent{{Kind: "job_lost", StampMs: jobs}}, c.jobs),
			)
		}
		if got := ask(t, cfg, "").Jobs.KilledFromMs; got != c.want {
			t.Errorf("%+v: from %d", c, got)
		}
	}
}
