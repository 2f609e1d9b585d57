package logloss

import (
	"testing"

	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/master/fencing"
	"lock_gulmd/server/internal/master/rigtest"
)

type rig struct {
	*rigtest.Rig
	*Doubt
}

func newRig(base *rigtest.Rig) *rig {
	r := &rig{Rig: base}
	base.Subject.NewTerm = func() {
		r.Doubt = New(r.Term, arrival.New(r.Term, r.MasterSeen()), r.Replica, fencing.NewDevices(r.Term.Reader, r.Power, r.Power))
	}
	base.Subject.LoggedIn = func(node string, session uint64) {
		r.Beats.Received(node, session, 0)
		r.NoteLogin()
	}
	return r
}

func onRig(t *testing.T, servers int, test func(*rig)) {
	t.Helper()
	rigtest.OnRaft(t, servers, newRig, test)
}
