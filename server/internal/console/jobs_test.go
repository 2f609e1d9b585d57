package console

import (
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
)

func TestJobs_AreBoundedAndSayWhatIsUnknown(t *testing.T) {
	now := time.Now()
	var jobs []state.Job
	var events []*gulmv1.ClusterEvent
	for i := range 60 {
		jobs = append(jobs, state.Job{Session: uint64(i), Since: int64(i)})
		stamp := now.Add(time.Duration(i-59) * time.Hour).UnixMilli()
		events = append(events, &gulmv1.ClusterEvent{Kind: "job_killed", StampMs: stamp}, &gulmv1.ClusterEvent{Kind: "node_fenced", StampMs: stamp})
	}
	best := &gulmv1.StatusReply{Nodes: []*gulmv1.Node{
		{Sessions: []*gulmv1.Session{{Session: 0, Keepers: &gulmv1.Keepers{HoldUntilMs: 1}}, {Session: 1}}},
		{Sessions: []*gulmv1.Session{{Session: 2}}, State: gulmv1.NodeState_NODE_STATE_EXPIRED},
	}}
	got := (&Config{Jobs: func() []state.Job { return jobs }}).drawJobs(best, events, now)
	if len(got.Running) != 50 || got.MoreRunning != 9 || got.Running[0].SinceMs != 1 {
		t.Errorf("running: %+v and %d more", got.Running, got.MoreRunning)
	}
	if got.Running[0].Note != "" || got.Running[1].Note == "" {
		t.Errorf("only the job of the failed node needs a note: %+v", got.Running[:2])
	}
	if len(got.Killed) != 10 || got.MoreKilled != 14 || got.Killed[0].AtMs != now.UnixMilli() {
		t.Errorf("killed: %+v and %d more", got.Killed, got.MoreKilled)
	}
}
