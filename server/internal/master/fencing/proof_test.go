//go:build e2e

package fencing

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// The worker of a node may still run when the node has returned.
func TestFence_NeverBeginsForANodeThatIsLoggedIn(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.Want("logged in", r.waitUntilFenceable(r.Within(time.Second), r.Log, rigtest.N1), false)
		r.Want("expired", r.waitUntilFenceable(r.Within(time.Second), r.Log, r.Expire("n1")), true)
	})
}

func TestWatchdog_VoidOneDoesNotSpoilAnotherMethod(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Fail("n1")
		r.useMethods("on dog")
		r.Want("the watchdog proves", WatchdogProves(r.State(), r.State().Guard(rigtest.N1)), false)
		r.tryFence(rigtest.N1)
		r.Want("state", r.StateOf("n1"), member.Fenced)
	})
}

// A machine whose watchdog is fed while it is idle may survive the wait, and log in with the same boot ID.
func TestWatchdog_FedWhileIdleProvesNoReset(t *testing.T) {
	for name, change := range map[string]func(*member.Session){
		"always":   func(*member.Session) {},
		"fed idle": func(x *member.Session) { x.FeedsIdle = true },
		"asks":     func(x *member.Session) { x.Watchdog = names.WatchdogOf(1000, true) },
	} {
		onRig(t, 1, func(r *rig) {
			r.Login("n1", func(req *member.LoginRequest) { req.Watchdog = names.Watchdog{ResetMs: 1000} })
			change(&r.State().Members().Sessions()[0])
			plan := fence.Plan{Methods: []fence.Method{
				{Power: true, Steps: []fence.Step{{Agent: fence.WatchdogAgent}}},
				{Power: true, Steps: []fence.Step{{Agent: "fence_apc"}}},
				{Steps: []fence.Step{{Agent: "fence_brocade"}}},
			}}
			got := r.withWatchdog(plan, r.State(), rigtest.N1).Methods
			r.Want(name, fmt.Sprint(got[0].Power, got[1].Power, got[2].Power), fmt.Sprint(name == "always", true, false))
			r.Want(name+": the configured method", plan.Methods[0].Power, true)
		})
	}
}

// pingingFencer gets an answer from the node's sbd, and then fails.
type pingingFencer struct{}

func (pingingFencer) Fence(_ context.Context, plan fence.Plan, hooks fence.Hooks) error {
	hooks.Seen(fence.Sighting{Node: plan.Node, Outlet: plan.Methods[0].Steps[0].Outlet(), Power: fence.PowerOn, Answered: true})
	return fence.ErrNotFenced
}

func TestSBD_AnswerDuringAFenceCountsForItsNextRound(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.UseAgent(fence.SBDAgent)
		r.devices.fencer = pingingFencer{}
		r.Apply(state.FenceBegin{Term: r.Number, NodeID: r.Fail("n1")})
		r.Want("before", r.devices.Trust("n1", r.Outlet()), fence.TrustUnknown)
		r.tryFence(rigtest.N1)
		r.Want("afterwards", r.devices.Trust("n1", r.Outlet()), fence.TrustSeen)
		r.Want("a node without a session", SBDAnswered(r.State(), &member.Node{Name: "n2", State: member.Expired}, r.Outlet()), false)
	})
}

func TestSBD_OnlyALiveNodeLosesItsAnswer(t *testing.T) {
	for alive, want := range map[bool]fence.Trust{true: fence.TrustUnknown, false: fence.TrustSeen} {
		onRig(t, 1, func(r *rig) {
			r.UseAgent(fence.SBDAgent)
			number := r.Holder("n1")
			r.recordAnswer(r.Ctx, r.Log, number, fence.Sighting{Node: "n1", Outlet: r.Outlet(), Power: fence.PowerOn, Answered: true})
			r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
			if alive {
				time.AfterFunc(time.Second, func() { r.Beats.Received("n1", number, 1) })
			}
			r.rehearsePlan(r.Ctx, rigtest.N1, r.Plan())
			r.Want("trust", r.devices.Trust("n1", r.Outlet()), want)
		})
	}
}
