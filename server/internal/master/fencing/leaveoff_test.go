//go:build e2e

package fencing

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// leftOff reports whether a round of a fence leaves the machine off if its outlet gives this answer.
func (r *rig) leftOff(l member.NodeID, power fence.Power) bool {
	r.T.Helper()
	r.Power.Set("n1", fencetest.Behaviour{Power: power})
	off, err := r.leavesOff(r.Ctx, l, r.Plan())
	r.Must(err)
	return off
}

func TestAbsent_LaterRoundsKeepTheFirstFinding(t *testing.T) {
	for first, want := range map[fence.Power]bool{fence.PowerOn: false, fence.PowerOff: true} {
		onRig(t, 1, func(r *rig) {
			r.Apply(state.Logout{Session: r.seenOn()})
			r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerOff})
			r.tryFence(r.suspectLogin())
			id := r.suspectLogin()
			r.Want("first round", r.leftOff(id, first), want)
			r.Want("second round", r.leftOff(id, fence.PowerOff), want)
		})
	}
}

func TestAbsent_LogoutAfterAnEarlierFenceCounts(t *testing.T) {
	for _, cameBack := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.tryFence(r.Fail("n1"))
			if cameBack {
				r.Apply(state.Logout{Session: r.Login("n1", func(req *member.LoginRequest) { req.BootID = "next" })})
			}
			r.Want("left off", r.leftOff(r.suspectLogin(), fence.PowerOff), cameBack)
		})
	}
}

func TestAbsent_OnlyItsOwnPowerOutletShowsThatAMachineIsOff(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"own outlet":   func(*rig) {},
		"fabric":       func(r *rig) { r.devices.fencer = rigtest.Fabric{Switch: r.Power} },
		"wrong outlet": func(r *rig) { r.Record("n1").Ledger.Outlets[0].Wrong = true },
	} {
		onRig(t, 1, func(r *rig) {
			r.Apply(state.Logout{Session: r.seenOn()})
			change(r)
			r.Want(name, r.leftOff(r.suspectLogin(), fence.PowerOff), name == "own outlet")
		})
	}
}

// A hypervisor's on would resume a suspended machine, and a fabric's would give it the storage back.
func TestManualFence_OwesOnlyASafePowerOn(t *testing.T) {
	for _, tt := range []struct {
		device        string
		fenced        bool
		owed, stayOff int
	}{{"on", false, 1, 0}, {"vm", true, 1, 0}, {"vm", false, 0, 0}} {
		onRig(t, 1, func(r *rig) {
			r.Fail("n1")
			r.useMethods(tt.device)
			off := member.Attempt{Method: "m0", Device: tt.device, Agent: "fence_sim off", Late: true}
			c := r.ManualCommand("n1", member.ManualFence{Fenced: tt.fenced, Attempts: []member.Attempt{off}})
			r.Want(fmt.Sprintf("%+v", tt), []int{len(c.PowerOn), len(c.StayOff)}, []int{tt.owed, tt.stayOff})
		})
	}
	onRig(t, 1, func(r *rig) {
		off := attemptOf(offAttempt)
		off.Outcome = string(fence.OutcomeOK)
		for fencer, want := range map[fence.Fencer]int{r.Power: 1, rigtest.Fabric{Switch: r.Power}: 0, immediate{r.Power}: 0} {
			r.devices.fencer = fencer
			c := r.ManualCommand("n1", member.ManualFence{Fenced: true, Attempts: []member.Attempt{off}})
			r.Want(fmt.Sprintf("owed with a %T", fencer), len(c.PowerOn), want)
		}
	})
}

func TestPowerOn_FirstRoundFollowsTheFirstSettleTime(t *testing.T) {
	for _, blockedAgain := range []time.Duration{rigtest.Settle / 2, rigtest.Settle * 3 / 2} {
		onRig(t, 1, func(r *rig) {
			p := r.switchedOff()
			r.Record("n1").Ledger.Held = true
			block := func() { r.blockLogin(r.Ctx, r.Log, rigtest.N1, rigtest.Settle) }
			block()
			time.AfterFunc(blockedAgain, block)
			r.WantWait("the power-on", max(rigtest.Settle, blockedAgain), func() { p.awaitSettled(r.Within(time.Minute), false) })
		})
	}
}
