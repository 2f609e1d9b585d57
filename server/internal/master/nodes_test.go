package master

import (
	"testing"

	"lock_gulmd/server/internal/state"
)

// The login may have been in flight when the master found that its machine had seen lost entries.
func TestS5_NewSessionOfARefusedNodeIsNotAcknowledged(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.Must(r.doubt.MarkAhead(state.Machine{Node: "n1"}, 0))
		inFlight := r.Apply(state.Login{LoginRequest: r.Request("n1", "boot")}).Login.Number
		r.term.LoggedIn("n1", inFlight)
		r.Want("the refused node", r.GetsAcks(inFlight), false)
		r.Want("another node", r.GetsAcks(r.Login("n2")), true)
	})
}

func TestLogin_EndsTheRefusalOfAFencedIncarnation(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.Must(r.doubt.MarkAhead(state.Machine{Node: "n1"}, 0))
		r.Expire("n1")
		r.Rig.Acknowledge("n1")
		next := r.Apply(state.Login{LoginRequest: r.Request("n1", "next boot")}).Login.Number
		r.term.LoggedIn("n1", next)
		r.Want("acknowledged", r.GetsAcks(next), true)
	})
}
