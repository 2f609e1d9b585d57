package fencing

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
)

type rig struct {
	*rigtest.Rig
	*tenure.Tenure
	*arrival.Arrivals
	*Fencing
}

func newRig(base *rigtest.Rig) *rig {
	r := &rig{Rig: base}
	base.Subject.NewTerm = func() {
		r.Tenure, r.Arrivals = r.Term, arrival.New(r.Term, r.MasterSeen())
		r.Fencing = New(r.Term, r.Arrivals, stateLosses{}, NewDevices(r.Reader, r.Power, r.Power), &Reports{})
	}
	base.Subject.Await = func(s *state.State) time.Duration { return r.Begin(s, r.FirstTerm(), false) }
	return r
}

func onRig(t *testing.T, servers int, test func(*rig)) {
	t.Helper()
	rigtest.OnRaft(t, servers, newRig, func(r *rig) { r.listen(); test(r) })
}

func onDesk(t *testing.T, test func(*rig, rigtest.LockServers)) {
	t.Helper()
	rigtest.OnDesk(t, newRig, func(r *rig, servers rigtest.LockServers) { r.listen(); test(r, servers) })
}

// listen lets the master serve for so long that the nodes of the rig, which send nothing, count as silent.
func (r *rig) listen() { time.Sleep(rigtest.Expiry) }

// stateLosses knows only what the state has recorded.
type stateLosses struct{}

func (stateLosses) IsIncomplete(s *state.State) bool { return len(s.Doubt().FormerServers) > 0 }

func (stateLosses) IsAhead(s *state.State, node string) bool {
	_, ahead := s.Doubt().AheadOf(node)
	return ahead
}
