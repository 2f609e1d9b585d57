package fencing

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state/member"
)

// cutOff fences n1 by a fabric, and returns its next incarnation, which has booted since.
func (r *rig) cutOff() member.NodeID {
	r.Power.Set("n1", fencetest.Behaviour{Access: true})
	r.tryFence(r.Fail("n1"))
	r.Holder("n1", func(req *member.LoginRequest) { req.BootID = "next boot" })
	return member.NodeID{Node: "n1", Incarnation: 2}
}

func TestReopen_OnlyForALiveNodeAfterItsReboot(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"rebooted":          func(*rig) {},
		"not rebooted":      func(r *rig) { r.Record("n1").Fence.Rebooted = false },
		"untrusted reboot":  func(r *rig) { r.Term.Settings.TrustReboot = false },
		"virtual machine":   func(r *rig) { r.Record("n1").Fence.Hardware = "uuid=1" },
		"not cut":           func(r *rig) { r.Record("n1").Ledger.Outlets = nil },
		"expired":           func(r *rig) { r.Expire("n1") },
		"later incarnation": func(r *rig) { r.Record("n1").Incarnation++ },
		"shared outlet": func(r *rig) {
			r.Fail("n2")
			r.Record("n2").Ledger.Outlets = r.Record("n1").Ledger.Outlets
		},
	} {
		onRig(t, 1, func(r *rig) {
			l := r.cutOff()
			change(r)
			x := &Rehearsal{Sighting: fence.Sighting{Outlet: r.Outlet()}}
			r.Want(name+": permit", rigtest.Succeeds(r.mayReopen(r.Ctx, l, x.Outlet)), name == "rebooted")
			r.Want(name+": reopened", r.reopen(r.Ctx, r.Log, l, r.Plan(), x), name == "rebooted")
			r.Want(name+": alarm", x.Alarm != "", name != "rebooted" && name != "not cut")
		})
	}
}

func TestReopen_PermitNeedsAMajority(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		l := r.cutOff()
		r.wantPermit(func(ctx context.Context) (fence.Permit, error) { return r.mayReopen(ctx, l, r.Outlet()) })
	})
}

func TestReopen_NextFenceOutwaitsIt(t *testing.T) {
	const settled = startLimit + time.Minute + rigtest.Settle
	for _, tt := range []struct {
		rebooted bool
		operator string
		want     time.Duration
	}{{true, "", settled}, {false, "alice", settled}, {false, "", 0}} {
		onRig(t, 1, func(r *rig) {
			r.cutOff()
			r.Power.Set("n1", fencetest.Behaviour{})
			r.Record("n1").Fence.Rebooted, r.Record("n1").Fence.AcknowledgedBy = tt.rebooted, tt.operator
			r.WantWait("the fence", tt.want, func() { r.fenceNode(r.Within(2*settled), r.Ctx, r.Expire("n1")) })
		})
	}
}
