package master

import (
	"testing"
	"time"

	"lock_gulmd/proto/boot"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/master/internal/rigtest"
)

// claim reports whether a login from another boot of some hardware would replace n1.
func (r *rig) claim(hardware string) bool {
	return r.m.Replaces(r.Reboot(hardware), "") != 0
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
					r.m.Alive("n1", number, 1)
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
		r.Must(r.m.ForceExpire(r.Ctx, "n1", "alice", "test"))
		for range 2 { // the first claim lapses
			r.WantWait("the login", timing.LostSilence(rigtest.Expiry), func() { r.Await("the login", func() bool { return r.claim("n1") }) })
			time.Sleep(2 * claimPeriod)
		}
	})
}

func TestReboot_RebootedNodeIsNotExpired(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.watch(rigtest.Expiry)
		r.claim("n1")
		r.wantExpiry(claimPeriod)
	})
}

func TestReboot_ServerReplacesItsIncarnationLikeANode(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("lk1")
		r.Config.Lock.FenceServers, r.m.cfg.BootID, r.m.cfg.Hardware = true, "next boot", boot.NamedHardware("lk1")
		for _, want := range []uint64{0, 1} {
			entry := r.ownEntry()
			r.Want("the master replaces", entry.Replaces, want)
			entry.Replaces = 1
			r.Want("a standby replaces", r.m.Entering(entry, "").Replaces, want)
			time.Sleep(rigtest.Expiry)
		}
		r.m.cfg.Container = true
		r.Want("a container replaces", r.ownEntry().Replaces, uint64(0))
	})
}
