package voters

import (
	"context"
	"testing"

	"lock_gulmd/server/internal/master/rigtest"
)

type rig struct {
	*rigtest.Rig
	*Arranger
}

func newRig(base *rigtest.Rig) *rig {
	r := &rig{Rig: base}
	base.Subject.NewTerm = func() { r.Arranger = New(r.Term, r.Replica, func(context.Context) {}) }
	return r
}

func onRig(t *testing.T, servers int, test func(*rig)) {
	t.Helper()
	rigtest.OnRaft(t, servers, newRig, test)
}
