package fencing

import (
	"slices"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// faultyPeer changes what a Source knows of one lock server.
type faultyPeer struct {
	tenure.Source
	name   string
	change func(*replica.PeerStatus)
}

func (f faultyPeer) Servers() replica.Status {
	s := f.Source.Servers()
	s.Peers = slices.Clone(s.Peers)
	f.change(&s.Peers[slices.IndexFunc(s.Peers, func(p replica.PeerStatus) bool { return p.Name == f.name })])
	return s
}

func TestServers_FenceNeedsAnotherThatBothStoresAndAnswers(t *testing.T) {
	for _, fault := range []string{"none", "stores nothing", "silent since it has stored all"} {
		onRig(t, 3, func(r *rig) {
			l := r.Fail(r.Standbys[0])
			r.Apply(state.FenceBegin{Term: r.Number, NodeID: l})
			time.Sleep(time.Second)
			heard := time.Now().Add(-time.Millisecond)
			r.Term.Source = faultyPeer{r.Term.Source, r.Standbys[1], func(p *replica.PeerStatus) {
				switch fault {
				case "stores nothing":
					p.MatchIndex = 0
				case "silent since it has stored all":
					p.LastContact = time.Since(heard)
				}
			}}
			err := r.commitStart(r.Ctx, state.FenceStarted{Term: r.Number, NodeID: l, Method: "power", Device: "switch"})
			r.Want("agent starts; fault: "+fault, err == nil, fault == "none")
		})
	}
}
