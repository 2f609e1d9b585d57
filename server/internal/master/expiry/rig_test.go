package expiry

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
)

type rig struct {
	*rigtest.Rig
	*tenure.Tenure
	*arrival.Arrivals
	*Expiry
}

func newRig(base *rigtest.Rig) *rig {
	r := &rig{Rig: base}
	base.Subject.NewTerm = func() {
		r.Tenure, r.Arrivals = r.Term, arrival.New(r.Term, r.MasterSeen())
		r.Expiry = New(r.Term, r.Arrivals, outbox.NewHub(0), func() bool { return false })
	}
	base.Subject.Await = func(s *state.State) time.Duration { return r.Begin(s, r.FirstTerm(), false) }
	base.Subject.Pulse = func(ctx context.Context) { _ = r.WatchStalls(ctx) }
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
