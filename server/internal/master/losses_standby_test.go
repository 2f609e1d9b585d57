package master

import (
	"testing"

	"lock_gulmd/server/internal/state"
)

// A term can end during any call.
func TestLosses_ServerThatDoesNotServeAnswersFromTheState(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.Apply(state.OpenDoubt{Term: r.Number + 1})
		for _, serving := range []*term{nil, r.term} {
			r.m.serving.Store(serving)
			r.Want("has a channel", r.m.DoubtOver() != nil, serving != nil)
			r.Want("describes the doubt", r.m.WaitingForDoubt(r.State()) != "", serving != nil)
			r.Want("waits for the node", r.m.Unaccounted(r.State(), "n1"), serving != nil)
		}
	})
}
