package expiry

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestCombined_SilentServerIsExcusedWhileItsNodeBeats(t *testing.T) {
	for _, login := range []func(*rig, string, ...func(*member.LoginRequest)) uint64{(*rig).Holder, (*rig).Login} {
		onDesk(t, func(r *rig, servers rigtest.LockServers) {
			machine := r.Standbys[0]
			r.Enter(machine)
			number := login(r, machine)
			for range 2 {
				servers.Silence(machine)
				r.Want("acknowledged", r.beatFor(2*rigtest.Expiry, machine, number), true)
				r.Want("missing", len(r.look().missing), 0)
				servers.Revive(machine)
			}
			servers.Silence(machine)
			r.beatFor(rigtest.Expiry, machine, number)
			r.wantExpiryOf(machine, rigtest.Expiry-time.Second)
		})
	}
}

func TestCombined_HungHolderIsNotExcused(t *testing.T) {
	for _, serverRuns := range []bool{true, false} {
		onDesk(t, func(r *rig, servers rigtest.LockServers) {
			machine, number := r.Combined()
			r.Holder(machine)
			if !serverRuns {
				servers.Silence(machine)
			}
			r.Want("acknowledged", r.beatFor(rigtest.Expiry+time.Second, machine, number), false)
			r.Want("state", r.StateOf(machine), member.Expired)
		})
	}
}

func TestCombined_OtherMachinesExcuseNoServer(t *testing.T) {
	onDesk(t, func(r *rig, servers rigtest.LockServers) {
		machine, number := r.Combined()
		servers.Silence(machine)
		r.beatFor(rigtest.Expiry, machine, number)
		r.Apply(state.Logout{Session: number})
		r.beatFor(rigtest.Expiry+time.Second, "n1", r.Holder("n1"))
		r.Want("state", r.StateOf(machine), member.Expired)
	})
}

func TestCombined_ServerIsExcusedWhileItsNodeIs(t *testing.T) {
	onDesk(t, func(r *rig, servers rigtest.LockServers) {
		machine, number := r.Combined()
		servers.Silence(machine)
		r.Beats.EnterQueue(number)
		r.watch(2 * rigtest.Expiry)
		r.Beats.LeaveQueue(number)
		r.watch(rigtest.Expiry / 2)
		r.Beats.SetForwarder(number, machine)
		r.wantExpiryOf(machine, rigtest.Expiry)
	})
}

// The look that found the server late does not know the new session.
func TestS5_LoginDuringTheExpiryOfAServer(t *testing.T) {
	for _, inTime := range []bool{true, false} {
		onDesk(t, func(r *rig, servers rigtest.LockServers) {
			machine := r.Standbys[0]
			r.Enter(machine)
			servers.Silence(machine)
			r.look()
			time.Sleep(2 * rigtest.Expiry)
			s := r.look().suspects[0]
			if inTime {
				r.Login(machine)
			}
			r.Want("is expired", r.Beats.StopAcks(s.session.Number, s.limit, s.all), !inTime)
			r.Want("acknowledged", r.beatFor(r.LookPeriod(), machine, r.Login(machine)), inTime)
		})
	}
}
