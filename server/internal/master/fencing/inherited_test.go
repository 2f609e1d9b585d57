package fencing

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestInheritedAttempt_EndsWhenItsAgentCanNoLongerAct(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		l := r.Fail("n1")
		r.Apply(state.FenceBegin{Term: r.Number, NodeID: l})
		r.Apply(state.FenceStarted{Term: r.Number, NodeID: l, Method: "power", Device: "switch"})
		isAway := func() bool {
			r.closeInheritedAttempt(r.Ctx, l)
			return slices.Contains(tenure.ServersAway(r.State()), "n1")
		}
		time.Sleep(r.Config.Lock.FenceSettleTime + time.Second)
		r.Want("away while the agent may run", isAway(), true)
		time.Sleep(startLimit + r.Plan().Methods[0].Steps[0].Timeout)
		r.Want("away afterwards", isAway(), false)
		r.Want("outcome", r.Record("n1").Fence.Attempts[0].Outcome, member.OutcomeCut)
		r.Want("a later login waits for the device", r.Record("n1").Fence.Late, true)

		index := r.State().Index()
		isAway()
		r.Want("further entries", r.State().Index()-index, uint64(0))
	})
}

// After a recovery all servers may be expired, so none can take over from a master whose own fence was interrupted.
func TestInheritedAttempt_EndsOnTheMachineOfTheMaster(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		l := r.Fail(r.Server)
		r.Apply(state.FenceBegin{Term: r.Number, NodeID: l})
		r.Apply(state.FenceStarted{Term: r.Number, NodeID: l, Method: "power", Device: "switch"})
		ctx, cancel := context.WithTimeout(r.Ctx, 10*time.Minute)
		defer cancel()
		r.handOver(ctx, slog.New(slog.DiscardHandler), l)
		r.Want("away", slices.Contains(tenure.ServersAway(r.State()), r.Server), false)
	})
}
