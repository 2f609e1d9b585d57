package master

import (
	"testing"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/master/internal/rigtest"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

func TestReturn_EveryStartHasTheBootDelay(t *testing.T) {
	onDesk(t, func(r *rig, servers rigtest.LockServers) {
		r.Config.Lock.FenceStartDelay = time.Hour
		r.Holder("n1")
		for _, bootID := range []string{"second", "third"} {
			servers.Restart()
			r.watch(2 * rigtest.Expiry)
			r.Want("before the "+bootID+" boot", r.StateOf("n1"), member.LoggedIn)
			r.Holder("n1", func(req *member.LoginRequest) { req.BootID, req.Replaces = bootID, r.Record("n1").Incarnation })
		}
		forced := member.NodeID{Node: "n1", Incarnation: 3}
		r.Apply(state.Expire{Term: r.Number, NodeID: forced, Seen: ^uint64(0), Operator: "alice"})
		servers.Restart()
		r.Want("an operator's fence waits", r.fenceBlocked(forced), "")
	})
}

// restartWithout restarts the cluster without a combined machine, and lets twice its expiry time pass.
func (r *rig) restartWithout(machine string, servers rigtest.LockServers) {
	r.Config.Lock.FenceStartDelay, r.Config.Lock.FenceServers = time.Hour, true
	servers.Silence(machine)
	servers.Restart()
	r.watch(2 * rigtest.Expiry)
}

func TestReturn_AllSessionsGetOneExpiryTimeFromTheFirst(t *testing.T) {
	for _, serverFirst := range []bool{true, false} {
		onDesk(t, func(r *rig, servers rigtest.LockServers) {
			machine, number := r.Combined()
			r.Holder(machine) // hangs
			r.restartWithout(machine, servers)
			if serverFirst {
				servers.Revive(machine)
				r.watch(rigtest.Expiry / 2)
			} else {
				r.beatFor(rigtest.Expiry/2, machine, number)
			}
			r.beatFor(rigtest.Expiry/2, machine, number)
			r.Want("an expiry time after the first", r.StateOf(machine), member.LoggedIn)
			r.beatFor(time.Second, machine, number)
			r.Want("a moment later", r.StateOf(machine), member.Expired)
		})
	}
}

func TestReturn_GraceDoesNotDelayTheProofOfAReboot(t *testing.T) {
	onDesk(t, func(r *rig, servers rigtest.LockServers) {
		machine, _ := r.Combined()
		r.restartWithout(machine, servers)
		servers.Revive(machine)
		r.look()
		req := r.Request(machine, "next boot")
		req.Replaces = 1
		r.Want("replaces", r.replaces(req, ""), uint64(1))

		r.Stall()
		r.Want("after a stall", r.replaces(req, ""), uint64(0))
		time.Sleep(timing.LostSilence(rigtest.Expiry))
		r.Want("later", r.replaces(req, ""), uint64(1))
	})
}

func TestReturn_DelaySurvivesAMasterThatFailsInItsTakeover(t *testing.T) {
	onDesk(t, func(r *rig, _ rigtest.LockServers) {
		r.Config.Lock.FenceStartDelay, r.masterSeen = time.Hour, time.Now()
		r.Apply(state.OpenDoubt{Term: r.Number + 1})
		r.Want("no term has begun since", r.timeToReturn(r.State()), time.Hour)
		r.Apply(state.BeginTerm{Term: r.Number + 1, Server: r.Server})
		r.Want("one has", r.timeToReturn(r.State()), time.Duration(0))
	})
}

func TestReturn_DelaySurvivesALeaderThatNeverTakesOver(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Config.Lock.FenceStartDelay = time.Hour
		failOver := func() time.Duration {
			time.Sleep(time.Second) // all have seen this leader
			r.Must(r.Transfer(r.Ctx))
			r.NewTerm()
			r.Must(r.m.cfg.Replica.Barrier(r.Ctx))
			r.masterSeen, r.firstTerm = r.m.cfg.Replica.OtherLed(), r.m.cfg.Replica.FirstTerm()
			return r.timeToReturn(r.State())
		}
		r.Want("after a master", failOver(), time.Duration(0))
		r.Stop(r.Standbys...)
		time.Sleep(3 * rigtest.Expiry)
		r.Start(r.Standbys[0])
		r.Start(r.Standbys[1])
		r.NewTerm()
		r.Want("after an outage and a mere leader", failOver(), time.Hour)
	})
}

func TestReturn_UnwatchedSessionIsNotSilent(t *testing.T) {
	onDesk(t, func(r *rig, servers rigtest.LockServers) {
		r.Holder("n1")
		servers.Restart()
		req := r.Request("n1", "next boot")
		req.Replaces = 1
		for want := range uint64(2) {
			time.Sleep(rigtest.Expiry)
			r.Want("replaces", r.replaces(req, ""), want)
			r.look()
		}
	})
}
