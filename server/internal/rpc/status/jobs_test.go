package status

import (
	"slices"
	"testing"
	"time"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestKilledJobNodes_OfTheLastHour(t *testing.T) {
	event := func(kind state.EventKind, node string, age time.Duration) state.Event {
		return state.Event{Kind: kind, NodeID: member.NodeID{Node: node}, Stamp: time.Now().Add(-age).UnixMilli()}
	}
	got := killedJobNodes([]state.Event{
		event(state.JobKilled, "old", 61*time.Minute), event(state.JobKilled, "b", 59*time.Minute),
		event(state.JobLost, "a", 0), event(state.JobLost, "b", 0), event(state.NodeExpired, "idle", 0),
		event(state.JobLost, "unfenced", 0),
	}, func(e *state.Event) bool { return e.Node == "unfenced" })
	if !slices.Equal(got, []string{"a", "b"}) {
		t.Error(got)
	}
}
