package master

import (
	"testing"

	"lock_gulmd/fence"
	"lock_gulmd/fence/sim"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// seenOn logs n1 in, and lets its outlet report on.
func (r *rig) seenOn() uint64 {
	number := r.holder("n1")
	r.recordSighting(r.Ctx, r.Log, fence.Sighting{Node: "n1", Outlet: r.outlet(), Power: fence.PowerOn})
	return number
}

// suspectLogin expires n1, which is not logged in, after possible log loss.
func (r *rig) suspectLogin() member.NodeID {
	r.apply(state.OpenDoubt{Term: r.Number})
	r.apply(state.Expire{Term: r.Number, NodeID: member.NodeID{Node: "n1"}, Seen: ^uint64(0)})
	return member.NodeID{Node: "n1", Incarnation: r.record("n1").Incarnation}
}

func TestAbsent_StaysOffIfFoundOff(t *testing.T) {
	logOut := func(r *rig, number uint64) { r.apply(state.Logout{Session: number}) }
	acknowledge := func(r *rig, _ uint64) {
		r.apply(state.FenceAcknowledged{Term: r.Number, NodeID: r.expire("n1"), Operator: "alice"})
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
		"off since its fence": {func(r *rig, _ uint64) { r.tryFence(r.expire("n1")) }, fence.PowerOff, true},
	} {
		onDesk(t, func(r *rig, _ lockServers) {
			tt.leave(r, r.seenOn())
			r.power.Set("n1", sim.Behaviour{Power: tt.found})
			for range 3 {
				r.tryFence(r.suspectLogin())
				r.want(name+": state", r.stateOf("n1"), member.Fenced)
				r.want(name+": is powered on", r.record("n1").PowerOnDue(), tt.on)
			}
			r.login("n1", func(req *member.LoginRequest) { req.BootID = "next" })
			r.tryFence(r.expire("n1"))
			r.want(name+": is powered on after a later failure", r.record("n1").PowerOnDue(), true)
		})
	}
}

func TestAbsent_FenceRemembersThatItFoundTheMachineOn(t *testing.T) {
	onDesk(t, func(r *rig, servers lockServers) {
		r.apply(state.Logout{Session: r.seenOn()})
		id := r.suspectLogin()
		r.power.Set("n1", sim.Behaviour{Fail: 1})
		r.tryFence(id)
		servers.restart()
		r.power.Set("n1", sim.Behaviour{Power: fence.PowerOff})
		r.tryFence(id)
		r.want("is powered on", r.record("n1").PowerOnDue(), true)
	})
}

// immediate is a fencer that powers on within the fence, as all do at level 1.
type immediate struct{ fence.Fencer }

func TestAbsent_StaysOffWithoutDeferredPowerOn(t *testing.T) {
	for _, found := range []fence.Power{fence.PowerOff, fence.PowerOn} {
		onDesk(t, func(r *rig, _ lockServers) {
			r.devices.fencer = immediate{r.power}
			r.apply(state.Logout{Session: r.seenOn()})
			r.power.Set("n1", sim.Behaviour{Power: found})
			r.tryFence(r.suspectLogin())
			r.want("off", r.power.Off("n1"), found == fence.PowerOff)
		})
	}
}

func TestAbsent_NodeLogsOutBesideAServerThatCannot(t *testing.T) {
	for _, returns := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			machine := r.standbys[0]
			r.enter(machine)
			number := r.login(machine)
			r.want("rehearsed", succeeds(r.m.Rehearse(r.Ctx, machine)), true)
			r.stop(machine)
			r.apply(state.Logout{Session: number})
			if returns {
				r.login(machine)
			}
			r.power.Set(machine, sim.Behaviour{Power: fence.PowerOff})
			r.watch(2 * rigExpiry)
			r.tryFence(member.NodeID{Node: machine, Incarnation: 1})
			r.want("state", r.stateOf(machine), member.Fenced)
			r.want("is powered on", r.record(machine).PowerOnDue(), returns)
		})
	}
}
