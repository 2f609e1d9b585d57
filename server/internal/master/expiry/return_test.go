package expiry

import (
	"testing"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state/member"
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
		r.Want("replaces", r.Replaces(req, ""), uint64(1))

		r.Stall()
		r.Want("after a stall", r.Replaces(req, ""), uint64(0))
		time.Sleep(timing.LostSilence(rigtest.Expiry))
		r.Want("later", r.Replaces(req, ""), uint64(1))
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
			r.Want("replaces", r.Replaces(req, ""), want)
			r.look()
		}
	})
}

func TestReboot_RebootedNodeIsNotExpired(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.watch(rigtest.Expiry)
		r.Replaces(r.Reboot("n1"), "")
		r.wantExpiry(5 * time.Second) // as long as a claim counts
	})
}
