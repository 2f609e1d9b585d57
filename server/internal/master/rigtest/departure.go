package rigtest

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Departures calls test for each state in which the third server of three can be, with an expired standby that is to
// leave. may is whether the others have a quorum without that standby.
func Departures[R any](t *testing.T, wrap func(*Rig) R, test func(r R, leaving member.NodeID, may bool)) {
	for name, change := range map[string]func(r *Rig, other string){
		"running":     func(*Rig, string) {},
		"just failed": func(r *Rig, other string) { r.Stop(other); time.Sleep(10 * Latency) },
		"logged out":  func(r *Rig, other string) { r.Apply(state.ServerLeft{Server: other}) },
		"being fenced": func(r *Rig, other string) {
			id := r.Fail(other)
			r.Apply(state.FenceBegin{Term: r.Term.Number, NodeID: id})
			r.Apply(state.FenceStarted{Term: r.Term.Number, NodeID: id, Method: "power", Device: "switch"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			onRaft(t, 3, wrap, func(r *Rig, wrapped R) {
				leaving := r.Fail(r.Standbys[0])
				change(r, r.Standbys[1])
				test(wrapped, leaving, name == "running")
			})
		})
	}
}

// WantOneAtATime checks that depart waits for the departure of another server, and succeeds after it.
func (r *Rig) WantOneAtATime(depart func(context.Context) error) {
	r.T.Helper()
	r.Must(r.Term.Departure.Begin(r.Term.Ctx))
	if depart(r.Within(time.Second)) == nil {
		r.T.Fatal("the departure has not waited for another one")
	}
	r.Term.Departure.End()
	r.Must(depart(r.Term.Ctx))
}
