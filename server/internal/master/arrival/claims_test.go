package arrival

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

func TestClaim_OnlyAgainstAnIncarnationThatHasNotEnded(t *testing.T) {
	for _, ended := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			session := r.Login("n1")
			if ended {
				r.Apply(state.Logout{Session: session})
			}
			r.Want("replaces", r.claim("other"), false)
			_, claimed := r.ClaimOf("n1")
			r.Want("claimed", claimed, !ended)
		})
	}
}

// A program sends no heartbeats, so the master knows nothing of its silence.
func TestClaim_WaitsForTheLongestExpiryOfTheSessionsWithHeartbeats(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		daemon := r.Holder("n1", rigtest.Promised(2*rigtest.Expiry))
		r.Holder("n1", rigtest.Promised(rigtest.Expiry))
		program := r.Request("n1", "boot")
		rigtest.ProgramOf(daemon)(&program)
		r.Apply(state.Login{LoginRequest: program})
		r.WantWait("the login", timing.LostSilence(2*rigtest.Expiry), func() { r.Await("the login", func() bool { return r.claim("n1") }) })
	})
}

func TestClaim_SparesARebootedMachineUntilItsNextAttempt(t *testing.T) {
	for expiry, want := range map[time.Duration]time.Duration{300 * time.Millisecond: claimPeriod, time.Minute: 3 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			x := claims{byNode: map[string]Claim{}}
			x.spare("n1", expiry)
			if got := time.Until(x.byNode["n1"].sparedUntil); got != want {
				t.Errorf("with an expiry time of %v it is spared for %v, want %v", expiry, got, want)
			}
		})
	}
}
