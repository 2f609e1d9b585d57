package status

import (
	"slices"
	"time"

	"lock_gulmd/server/internal/state"
)

// killedJobNodes returns the nodes on which jobs were killed or lost in the last hour, sorted. An operator's order is no fault.
func killedJobNodes(events []state.Event, mayStillRun func(*state.Event) bool) (nodes []string) {
	after := time.Now().Add(-time.Hour).UnixMilli()
	for i := range events {
		e := &events[i]
		ofJob := e.Kind == state.JobKilled && e.By != state.ByOperator || e.Kind == state.JobLost
		if ofJob && e.Stamp > after && !mayStillRun(e) {
			nodes = append(nodes, e.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
