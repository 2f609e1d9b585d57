package fencing

import (
	"testing"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// seenOn logs n1 in, and lets its outlet report on.
func (r *rig) seenOn() uint64 {
	number := r.Holder("n1")
	r.recordSighting(r.Ctx, r.Log, fence.Sighting{Node: "n1", Outlet: r.Outlet(), Power: fence.PowerOn})
	return number
}

// suspectLogin expires n1, which is not logged in, after possible log loss.
func (r *rig) suspectLogin() member.NodeID {
	r.Apply(state.OpenDoubt{Term: r.Number})
	r.Apply(state.Expire{Term: r.Number, NodeID: member.NodeID{Node: "n1"}, Seen: ^uint64(0)})
	return member.NodeID{Node: "n1", Incarnation: r.Record("n1").Incarnation}
}

func TestAbsent_StaysOffIfFoundOff(t *testing.T) {
	logOut := func(r *rig, number uint64) { r.Apply(state.Logout{Session: number}) }
	acknowledge := func(r *rig, _ uint64) {
		r.Apply(state.FenceAcknowledged{Term: r.Number, NodeID: r.Expire("n1"), Operator: "alice"})
	}
	for name, tt := range map[string]struct {
		leave func(*rig, uint64)
		found fence.Power
		on    bool
	}{
		"shut down":           {logOut, fence.PowerOff, false},
		"no status":           {logOut, fence.PowerNone, false},
		"logged out, running": {logOut, fence.PowerOn, true},
		"acknowledged":        {acknowledge, fence.PowerOff, false},
		"silent while idle": {func(r *rig, number uint64) {
			logOut(r, number)
			r.Login("n1")
			r.Apply(state.Expire{Term: r.Number, NodeID: member.NodeID{Node: "n1", Incarnation: 2}, Seen: ^uint64(0), Revocable: true})
		}, fence.PowerOff, false},
		"off since its fence": {func(r *rig, _ uint64) { r.tryFence(r.Expire("n1")) }, fence.PowerOff, true},
	} {
		onDesk(t, func(r *rig, _ rigtest.LockServers) {
			tt.leave(r, r.seenOn())
			r.Power.Set("n1", fencetest.Behaviour{Power: tt.found})
			for range 3 {
				r.tryFence(r.suspectLogin())
				r.Want(name+": state", r.StateOf("n1"), member.Fenced)
				r.Want(name+": is powered on", r.Record("n1").PowerOnDue(), tt.on)
			}
			r.Login("n1", func(req *member.LoginRequest) { req.BootID = "next" })
			r.tryFence(r.Expire("n1"))
			r.Want(name+": is powered on after a later failure", r.Record("n1").PowerOnDue(), true)
		})
	}
}

func TestAbsent_FenceRemembersThatItFoundTheMachineOn(t *testing.T) {
	onDesk(t, func(r *rig, servers rigtest.LockServers) {
		r.Apply(state.Logout{Session: r.seenOn()})
		id := r.suspectLogin()
		r.Power.Set("n1", fencetest.Behaviour{Fail: 1})
		r.tryFence(id)
		servers.Restart()
		r.listen()
		r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerOff})
		r.tryFence(id)
		r.Want("is powered on", r.Record("n1").PowerOnDue(), true)
	})
}

// immediate is a fencer that powers on within the fence.
type immediate struct{ fence.Fencer }

func TestAbsent_StaysOffWithoutDeferredPowerOn(t *testing.T) {
	for _, found := range []fence.Power{fence.PowerOff, fence.PowerOn} {
		onDesk(t, func(r *rig, _ rigtest.LockServers) {
			r.devices.fencer = immediate{r.Power}
			r.Apply(state.Logout{Session: r.seenOn()})
			r.Power.Set("n1", fencetest.Behaviour{Power: found})
			r.tryFence(r.suspectLogin())
			r.Want("off", r.Power.Off("n1"), found == fence.PowerOff)
		})
	}
}
