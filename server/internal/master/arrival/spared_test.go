package arrival

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

const sparedFor = loginExpiries * rigtest.Expiry

// isSpared reports whether the present incarnation of n1 is spared after another attempt of its machine.
func (r *rig) isSpared() bool {
	r.claim("n1")
	return r.HasRebooted(member.NodeID{Node: "n1", Incarnation: r.Record("n1").Incarnation})
}

func TestSpared_AgainOnlyAfterALongPause(t *testing.T) {
	for pause, want := range map[time.Duration]bool{sparedFor: false, claimLogPeriod: false, claimLogPeriod + time.Second: true} {
		onRig(t, 1, func(r *rig) {
			r.Login("n1")
			r.Want("at first", r.isSpared(), true)
			time.Sleep(pause)
			r.Want("after "+pause.String(), r.isSpared(), want)
		})
	}
}

func TestSpared_EachIncarnationHasItsOwnTime(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		session := r.Login("n1")
		r.claim("n1")
		time.Sleep(sparedFor)
		r.Want("the first incarnation", r.isSpared(), false)
		r.Apply(state.Logout{Session: session})
		r.Login("n1")
		r.Want("the second one", r.isSpared(), true)
		r.Want("the first one, by a claim against the second", r.HasRebooted(rigtest.N1), false)
	})
}

func TestSpared_AnotherMachineUsesUpNoTime(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Login("n1")
		r.claim("other")
		r.Want("by the other machine", r.HasRebooted(rigtest.N1), false)
		time.Sleep(sparedFor)
		r.Want("by its own", r.isSpared(), true)
	})
}

func TestSpared_OnlyIfRebootsAreTrusted(t *testing.T) {
	for _, trusted := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.Settings.TrustReboot = trusted
			r.Login("n1")
			r.Want("spared", r.isSpared(), trusted)
		})
	}
}

// Two attempts at once may both find that the time has not started.
func TestSpared_TimeStartsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, began := claims{byNode: map[string]Claim{}}, time.Now()
		x.spare("n1", rigtest.Expiry)
		time.Sleep(time.Second)
		x.spare("n1", rigtest.Expiry)
		if got := x.byNode["n1"].sparedUntil.Sub(began); got != sparedFor {
			t.Errorf("it is spared for %v, want %v", got, sparedFor)
		}
	})
}
