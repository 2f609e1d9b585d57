//go:build e2e

package logloss

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// An earlier master has recorded the machine, so this one does not know yet for how long the first boot has been silent.
func TestReboot_EachMasterWaitsForTheFirstBoot(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Apply(state.FoundAhead{Term: r.Number, Machine: bootOfN1("boot")})
		next := r.seen("next boot", 0, 0)
		for range 2 {
			r.Want("admitted before the first look", r.checkLogin(next) == nil, false)
		}
		r.Must(r.expireRefused(r.Ctx))
		r.WantWait("the login", rigtest.Expiry, func() { r.Await("the login", func() bool { return r.checkLogin(next) == nil }) })
	})
}

func TestReboot_ResumesAcknowledgementsOnlyForTheNewBoot(t *testing.T) {
	for name, x := range map[string]struct {
		loggedIn      string
		expired, want bool
	}{
		"the new boot":          {"next boot", false, true},
		"the new boot, expired": {"next boot", true, false},
		"the first boot":        {"boot", false, false},
	} {
		onRig(t, 1, func(r *rig) {
			session := r.Holder("n1", func(req *member.LoginRequest) { req.BootID = x.loggedIn })
			r.Must(r.MarkAhead(bootOfN1("boot"), 0))
			if x.expired {
				r.Expire("n1")
			}
			time.Sleep(rigtest.Expiry + time.Second)
			r.Must(r.checkLogin(r.seen("next boot", 0, 0)))
			r.Beats.ResumeAcks([]uint64{session}) // as after an expiry that the state rejects
			r.Want(name+": acknowledged", r.GetsAcks(session), x.want)
			time.Sleep(3 * rigtest.Expiry)
			r.Must(r.expireRefused(r.Ctx))
			r.Want(name+": expired", r.StateOf("n1") == member.Expired, x.expired)
		})
	}
}

func TestReboot_AbandonedClaimDelaysTheExpiryForALimitedTime(t *testing.T) {
	for _, told := range []time.Duration{0, 3 * rigtest.Expiry} {
		onRig(t, 1, func(r *rig) {
			r.Must(r.MarkAhead(bootOfN1("boot"), told))
			r.Want("admitted at once", r.checkLogin(r.seen("next boot", 0, 0)) == nil, false)
			r.WantWait("the expiry", 2*max(told, rigtest.Expiry), r.awaitExpiry)
		})
	}
}

func TestReboot_LockServerProvesNoneFromTheSameBootOrAContainer(t *testing.T) {
	for _, entered := range []state.ServerEntered{{BootID: "boot"}, {BootID: "next boot", Flags: member.Container}} {
		onRig(t, 1, func(r *rig) {
			entered.Server, entered.Hardware = "n1", host.NamedHardware("n1")
			r.Apply(entered)
			r.Must(r.MarkAhead(bootOfN1("boot"), 0))
			r.WantWait("the expiry", rigtest.Expiry, r.awaitExpiry)
			r.Want("ahead", r.isAhead(), true)
		})
	}
}

func TestAhead_IsRecordedDespiteAnOversizedDescription(t *testing.T) {
	for _, m := range []state.Machine{
		{Node: "n1", BootID: strings.Repeat("x", member.MaxBootID+1)},
		{Node: "n1", Hardware: strings.Repeat("x", member.MaxHardware+1)},
	} {
		onRig(t, 1, func(r *rig) {
			r.Must(r.MarkAhead(m, 0))
			r.Want("ahead", r.isAhead(), true)
			r.Acknowledge("n1")
			r.Want("ahead after its acknowledgement", r.isAhead(), false)
		})
	}
}

func TestReboot_OnlyAnotherBootDelaysTheExpiry(t *testing.T) {
	for caller, want := range map[string]member.State{"boot": member.Expired, "next boot": member.LoggedIn} {
		onRig(t, 1, func(r *rig) {
			r.Holder("n1")
			r.Must(r.MarkAhead(bootOfN1("boot"), 0))
			r.Want("admitted", r.checkLogin(r.seen(caller, 0, 0)) == nil, false)
			time.Sleep(rigtest.Expiry + time.Second)
			r.Must(r.expireRefused(r.Ctx))
			r.Want("after a call of "+caller, r.StateOf("n1"), want)
		})
	}
}
