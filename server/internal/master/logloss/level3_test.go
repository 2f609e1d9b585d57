package logloss

import (
	"errors"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

// atLevel3 is onRig for a cluster whose state cannot record that a machine is ahead.
func atLevel3(t *testing.T, test func(*rig)) {
	t.Helper()
	atLevel(t, 3, test)
}

// atLevel is onRig for a cluster of one server at a given level.
func atLevel(t *testing.T, level uint32, test func(*rig)) {
	t.Helper()
	rigtest.OnRaft(t, 1, func(base *rigtest.Rig) *rig {
		r := newRig(base)
		base.Subject.TakeOver = func() {
			r.Must(r.Replica.Barrier(r.Ctx))
			r.FixSettings()
			r.Before = r.State().Index()
			r.Apply(state.BeginTerm{Term: r.Number, Server: r.Server})
			if r.State().Level() < level {
				r.Apply(state.RaiseLevel{Term: r.Number, Level: level, Release: "test"})
			}
		}
		return r
	}, test)
}

func TestLevel3_RejectionIsFinalAfterTheExpiry(t *testing.T) {
	atLevel3(t, func(r *rig) {
		lost := r.seen("boot", r.loseAndElect(), lostIndex)
		r.Want("at first", errors.Is(r.checkLogin(lost), gulmerr.ErrUnavailable), true)
		r.Want("without the position", errors.Is(r.checkLogin(r.seen("boot", 0, 0)), gulmerr.ErrUnavailable), true)
		r.Want("ahead", r.Ahead(r.State()), []string{"n1"})
		r.awaitExpiry()
		r.Want("after the expiry", errors.Is(r.checkLogin(lost), gulmerr.ErrNotFenced), true)
		r.Acknowledge("n1")
		r.Must(r.checkLogin(lost))
	})
}

// The state forgets who was fenced, so the position of a machine may be one that a fence has settled.
func TestLevel3_WithoutADoubtOnlyTheSessionCounts(t *testing.T) {
	atLevel3(t, func(r *rig) {
		session := r.Holder("n1")
		m := &gulmv1.SessionRequest{Machine: r.seen("boot", r.Number, lostIndex)}
		r.Must(r.checkStream(session, Position{r.Number, 1}, m))
		r.Want("value blocks are invalid at first", r.valuesLost(), false)
		r.Want("rejected", r.checkStream(session, Position{r.Number, lostIndex}, m) != nil, true)
		r.Want("value blocks are invalid", r.valuesLost(), true)
	})
}

func TestLevel3_RebootSettlesNothing(t *testing.T) {
	atLevel3(t, func(r *rig) {
		r.Holder("n1")
		r.openDoubt("n2")
		r.Apply(state.Login{LoginRequest: r.Reboot("n1")})
		r.Want("settled in the state", r.State().Doubt().Settled, []string{"n1", "n2"})
		r.Want("waits for the rebooted node", r.WaitsFor(r.State(), "n1"), true)
		r.Want("waits for the acknowledged node", r.WaitsFor(r.State(), "n2"), false)
	})
}
