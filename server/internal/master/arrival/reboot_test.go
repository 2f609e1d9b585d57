package arrival

import (
	"testing"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

// claim reports whether a login from another boot of some hardware would replace n1.
func (r *rig) claim(hardware string) bool {
	return r.Replaces(r.Reboot(hardware), "") != 0
}

func TestReboot_ReplacesOnlyTheSameSilentMachine(t *testing.T) {
	for _, name := range []string{"rebooted", "other machine", "copied machine", "untrusted", "new master"} {
		onRig(t, 1, func(r *rig) {
			number, hardware := r.Holder("n1"), "n1"
			if name == "other machine" {
				hardware = "other"
			}
			r.Settings.TrustReboot = name != "untrusted"
			for i := range timing.LostSilence(rigtest.Expiry) / time.Second {
				r.Want(name+": before the locks are lost", r.claim(hardware), false)
				time.Sleep(time.Second)
				if i == 0 && name == "copied machine" {
					r.Beats.Received("n1", number, 1)
				}
			}
			time.Sleep(time.Second)
			if name == "new master" {
				r.Elect()
			}
			r.Want(name, r.claim(hardware), name == "rebooted")
		})
	}
}

func TestReboot_ClaimWaitsAgainAfterAForcedExpiry(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.claim("n1")
		time.Sleep(2 * time.Second)
		r.Apply(state.Expire{Term: r.Number, NodeID: rigtest.N1, Seen: ^uint64(0), Operator: "alice", Alive: true})
		for range 2 { // the first claim lapses
			r.WantWait("the login", timing.LostSilence(rigtest.Expiry), func() { r.Await("the login", func() bool { return r.claim("n1") }) })
			time.Sleep(2 * claimPeriod)
		}
	})
}
