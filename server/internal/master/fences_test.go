//go:build e2e

package master

import (
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestRehearsal_OnlyMessagesContradictAnOutlet(t *testing.T) {
	for name, event := range map[string]func(r *rig, machine string, number uint64){
		"server slack":     func(*rig, string, uint64) {},
		"silent forwarder": func(r *rig, _ string, number uint64) { r.Beats.SetForwarder(number, "gone") },
		"queue":            func(r *rig, _ string, number uint64) { time.Sleep(time.Second); r.Beats.LeaveQueue(number) },
		"buffered message": func(r *rig, machine string, number uint64) { r.Beats.Received(machine, number, 1) },
		"heartbeat": func(r *rig, machine string, number uint64) {
			for range 4 {
				r.term.Alive(machine, number, 1)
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
			r.Power.Set(machine, fencetest.Behaviour{Power: fence.PowerOff})
			r.Loops.Go(func() {
				time.Sleep(10 * time.Millisecond)
				event(r, machine, number)
				time.Sleep(time.Second)
				r.watch(0)
			})
			answers, err := r.fencing.RehearseNow(r.Ctx, machine)
			r.Must(err)
			r.Want(name+": outlet is another machine's", r.m.Trust(machine, answers[0].Outlet) == fence.TrustWrong, name == "heartbeat")
		})
	}
}

func TestAbsent_NodeLogsOutBesideAServerThatCannot(t *testing.T) {
	for _, returns := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			machine := r.Standbys[0]
			r.Enter(machine)
			number := r.Login(machine)
			r.Want("rehearsed", rigtest.Succeeds(r.fencing.RehearseNow(r.Ctx, machine)), true)
			r.Stop(machine)
			r.Apply(state.Logout{Session: number})
			if returns {
				r.Login(machine)
			}
			r.Power.Set(machine, fencetest.Behaviour{Power: fence.PowerOff})
			r.watch(2 * rigtest.Expiry)
			r.Loop(r.fencing.FenceExpired)
			time.Sleep(time.Second)
			r.Want("state", r.StateOf(machine), member.Fenced)
			r.Want("is powered on", r.Rig.Record(machine).PowerOnDue(), returns)
		})
	}
}

func TestFence_AcknowledgementNamesTheIncarnationAndStopsTheAgent(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Fail("n1")
		r.Power.Set("n1", fencetest.Behaviour{Hang: true})
		r.Loop(r.fencing.FenceExpired)
		r.Await("the agent", func() bool { return len(rigtest.First(r.m.reader.Node("n1")).Fence.Attempts) > 0 })
		r.Want("another incarnation is accepted", r.term.Acknowledge(r.Ctx, "n1", 2, "alice") == nil, false)
		r.Must(r.term.Acknowledge(r.Ctx, "n1", 1, "alice"))
		r.Await("the end of the agent", func() bool { return r.Power.Calls()[0].Done })
	})
}

func TestFenceStops_NotBehindAFabric(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.UseAgent("fence_apc")
		r.Want("processes stop with the power", r.m.FenceStops("n1"), true)
		cfg := r.m.cfg
		cfg.Fencer = rigtest.Fabric{Switch: r.Power}
		r.Want("processes stop behind a fabric", New(cfg).FenceStops("n1"), false)
	})
}

func TestFence_RecoveredClusterWaitsForItsMajority(t *testing.T) {
	for _, incomplete := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			time.Sleep(rigtest.Expiry) // the node's silence
			r.Fail("n1")
			if incomplete {
				r.MakeIncomplete()
			}
			r.Loop(r.fencing.FenceExpired)
			time.Sleep(time.Second)
			r.Want("fenced", r.StateOf("n1") == member.Fenced, !incomplete)
		})
	}
}

func TestNoteManual_DelaysThePowerOnAfterALateOff(t *testing.T) {
	for _, late := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.Fail("n1")
			off := member.Attempt{Method: "power", Device: "switch", Agent: "fence_sim off", Late: late}
			r.Must(r.m.Current().NoteManual(r.Ctx, "n1", member.ManualFence{Operator: "alice", Attempts: []member.Attempt{off}}))
			r.Want("the power-on waits", r.Rig.Record("n1").Ledger.PowerOn.NotBefore > r.Clock(), late)
		})
	}
}
