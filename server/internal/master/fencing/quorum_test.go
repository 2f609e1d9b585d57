package fencing

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestServers_MasterAndReturnedServerAreNotFenced(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Want("a standby with locks", r.waitUntilFenceable(r.Within(time.Second), r.Log, r.Fail(r.Standbys[0])), true)
		r.Enter(r.Standbys[1])
		r.Want("one without", r.fenceBlocked(r.Expire(r.Standbys[1])), blockedByReturn)
		r.Want("the master", r.waitUntilFenceable(r.Within(time.Second), r.Log, r.Fail(r.Server)), false)
	})
}

func TestServers_FenceNeedsAQuorumWithoutTheServer(t *testing.T) {
	rigtest.Departures(t, newRig, func(r *rig, l member.NodeID, may bool) {
		r.Apply(state.FenceBegin{Term: r.Number, NodeID: l})
		r.Want("agent starts", r.commitStart(r.Ctx, state.FenceStarted{Term: r.Number, NodeID: l, Method: "power", Device: "switch"}) == nil, may)
		r.Want("fence begins", r.fenceBlocked(l) == "", may)
	})
}

func TestServers_FenceWaitsForAnotherDeparture(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		l := r.Fail(r.Standbys[0])
		r.Apply(state.FenceBegin{Term: r.Number, NodeID: l})
		r.WantOneAtATime(func(ctx context.Context) error {
			return r.commitStart(ctx, state.FenceStarted{Term: r.Number, NodeID: l})
		})
	})
}

func TestServers_BootingServerHasTimeToLogIn(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		l := r.Fail(r.Standbys[0])
		r.Stop(l.Node)
		time.Sleep(2 * tenure.ContactLimit)
		r.Want("while it is away", r.fenceBlocked(l), "")
		r.Start(l.Node)
		r.Await("its return", func() bool { return r.Follows(l.Node) })
		r.WantWait("the fence", arrival.ReturnGrace, func() { r.waitUntilFenceable(r.Within(time.Minute), r.Log, l) })
	})
}
