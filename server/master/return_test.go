package master

import (
	"testing"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

func TestReturn_EveryStartHasTheBootDelay(t *testing.T) {
	onDesk(t, func(r *rig, servers lockServers) {
		r.config.Lock.FenceStartDelay = time.Hour
		r.holder("n1")
		for _, bootID := range []string{"second", "third"} {
			servers.restart()
			r.watch(2 * rigExpiry)
			r.want("before the "+bootID+" boot", r.stateOf("n1"), member.LoggedIn)
			r.holder("n1", func(req *member.LoginRequest) { req.BootID, req.Replaces = bootID, r.record("n1").Incarnation })
		}
		forced := member.NodeID{Node: "n1", Incarnation: 3}
		r.apply(state.Expire{Term: r.Number, NodeID: forced, Seen: ^uint64(0), Operator: "alice"})
		servers.restart()
		r.want("an operator's fence waits", r.fenceBlocked(forced), "")
	})
}

// restartWithout restarts the cluster without a combined machine, and lets twice its expiry time pass.
func (r *rig) restartWithout(machine string, servers lockServers) {
	r.config.Lock.FenceStartDelay, r.config.Lock.FenceServers = time.Hour, true
	servers.silence(machine)
	servers.restart()
	r.watch(2 * rigExpiry)
}

func TestReturn_AllSessionsGetOneExpiryTimeFromTheFirst(t *testing.T) {
	for _, serverFirst := range []bool{true, false} {
		onDesk(t, func(r *rig, servers lockServers) {
			machine, number := r.combined()
			r.holder(machine) // hangs
			r.restartWithout(machine, servers)
			if serverFirst {
				servers.revive(machine)
				r.watch(rigExpiry / 2)
			} else {
				r.beatFor(rigExpiry/2, machine, number)
			}
			r.beatFor(rigExpiry/2, machine, number)
			r.want("an expiry time after the first", r.stateOf(machine), member.LoggedIn)
			r.beatFor(time.Second, machine, number)
			r.want("a moment later", r.stateOf(machine), member.Expired)
		})
	}
}

func TestReturn_GraceDoesNotDelayTheProofOfAReboot(t *testing.T) {
	onDesk(t, func(r *rig, servers lockServers) {
		machine, _ := r.combined()
		r.restartWithout(machine, servers)
		servers.revive(machine)
		r.look()
		req := r.request(machine, "next boot")
		req.Replaces = 1
		r.want("replaces", r.replaces(req, ""), uint64(1))

		r.stall()
		r.want("after a stall", r.replaces(req, ""), uint64(0))
		time.Sleep(timing.LostSilence(rigExpiry))
		r.want("later", r.replaces(req, ""), uint64(1))
	})
}

func TestReturn_DelaySurvivesAMasterThatFailsInItsTakeover(t *testing.T) {
	onDesk(t, func(r *rig, _ lockServers) {
		r.config.Lock.FenceStartDelay, r.masterSeen = time.Hour, time.Now()
		r.apply(state.OpenDoubt{Term: r.Number + 1})
		r.want("no term has begun since", r.timeToReturn(r.state()), time.Hour)
		r.apply(state.BeginTerm{Term: r.Number + 1, Server: r.Server})
		r.want("one has", r.timeToReturn(r.state()), time.Duration(0))
	})
}

func TestReturn_DelaySurvivesALeaderThatNeverTakesOver(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.config.Lock.FenceStartDelay = time.Hour
		failOver := func() time.Duration {
			time.Sleep(time.Second) // all have seen this leader
			r.must(r.Transfer(r.Ctx))
			r.newTerm()
			r.must(r.m.cfg.Replica.Barrier(r.Ctx))
			r.masterSeen, r.firstTerm = r.m.cfg.Replica.OtherLed(), r.m.cfg.Replica.FirstTerm()
			return r.timeToReturn(r.state())
		}
		r.want("after a master", failOver(), time.Duration(0))
		r.stop(r.standbys...)
		time.Sleep(3 * rigExpiry)
		r.start(r.standbys[0])
		r.start(r.standbys[1])
		r.newTerm()
		r.want("after an outage and a mere leader", failOver(), time.Hour)
	})
}

func TestReturn_UnwatchedSessionIsNotSilent(t *testing.T) {
	onDesk(t, func(r *rig, servers lockServers) {
		r.holder("n1")
		servers.restart()
		req := r.request("n1", "next boot")
		req.Replaces = 1
		for want := range uint64(2) {
			time.Sleep(rigExpiry)
			r.want("replaces", r.replaces(req, ""), want)
			r.look()
		}
	})
}
