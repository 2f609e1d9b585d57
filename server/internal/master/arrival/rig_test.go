package arrival

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

type rig struct {
	*rigtest.Rig
	*Arrivals
}

func newRig(base *rigtest.Rig) *rig {
	r := &rig{Rig: base}
	base.Subject.NewTerm = func() { r.Arrivals = New(r.Term, r.MasterSeen()) }
	base.Subject.Await = func(s *state.State) time.Duration { return r.Begin(s, r.FirstTerm(), false) }
	return r
}

func onRig(t *testing.T, servers int, test func(*rig)) {
	t.Helper()
	rigtest.OnRaft(t, servers, newRig, test)
}

func onDesk(t *testing.T, test func(*rig, rigtest.LockServers)) {
	t.Helper()
	rigtest.OnDesk(t, newRig, test)
}
