package master

import (
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/sim"
	"lock_gulmd/server/master/internal/rigtest"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

func TestRehearsal_OnlyMessagesContradictAnOutlet(t *testing.T) {
	for name, event := range map[string]func(r *rig, machine string, number uint64){
		"server slack":     func(*rig, string, uint64) {},
		"silent forwarder": func(r *rig, _ string, number uint64) { r.Beats.SetForwarder(number, "gone") },
		"queue":            func(r *rig, _ string, number uint64) { time.Sleep(time.Second); r.Beats.LeaveQueue(number) },
		"buffered message": func(r *rig, machine string, number uint64) { r.Beats.Received(machine, number, 1) },
		"heartbeat": func(r *rig, machine string, number uint64) {
			for range 4 {
				r.m.Alive(machine, number, 1)
				time.Sleep(r.LookPeriod())
			}
		},
		"stall": func(r *rig, _ string, _ uint64) {
			time.Sleep(time.Second)
			r.Stall()
		},
	} {
		rigtest.OnServers(t, newRig, func(r *rig, servers rigtest.LockServers) {
			machine, number := r.Combined()
			r.watch(0)
			servers.Silence(machine)
			r.Power.Set(machine, sim.Behaviour{Power: fence.PowerOff})
			r.Loops.Go(func() {
				time.Sleep(10 * time.Millisecond)
				event(r, machine, number)
				time.Sleep(time.Second)
				r.watch(0)
			})
			answers, err := r.rehearseNode(r.Ctx, member.NodeID{Node: machine, Incarnation: 1})
			r.Must(err)
			r.Want(name+": outlet is another machine's", r.devices.trust(machine, answers[0].Outlet) == fence.TrustWrong, name == "heartbeat")
		})
	}
}

func TestAbsent_NodeLogsOutBesideAServerThatCannot(t *testing.T) {
	for _, returns := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			machine := r.Standbys[0]
			r.Enter(machine)
			number := r.Login(machine)
			r.Want("rehearsed", rigtest.Succeeds(r.m.Rehearse(r.Ctx, machine)), true)
			r.Stop(machine)
			r.Apply(state.Logout{Session: number})
			if returns {
				r.Login(machine)
			}
			r.Power.Set(machine, sim.Behaviour{Power: fence.PowerOff})
			r.watch(2 * rigtest.Expiry)
			r.tryFence(member.NodeID{Node: machine, Incarnation: 1})
			r.Want("state", r.StateOf(machine), member.Fenced)
			r.Want("is powered on", r.Record(machine).PowerOnDue(), returns)
		})
	}
}
