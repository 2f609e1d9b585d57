//go:build e2e

package logloss

import (
	"errors"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/retained"
)

func (r *rig) waitsForN1() bool { return r.WaitsFor(r.State(), "n1") }

// removeMethods takes the fence methods of n1 out of the configuration.
func (r *rig) removeMethods() {
	for i := range r.Config.Nodes {
		if n := &r.Config.Nodes[i]; n.Name == "n1" {
			n.Methods = nil
		}
	}
}

func TestAccount_WhomADoubtWaitsFor(t *testing.T) {
	for name, x := range map[string]struct {
		before, during func(*rig)
		waits          bool
	}{
		"never seen":                {waits: true},
		"after the doubt":           {during: func(r *rig) { r.Apply(state.CloseDoubt{Term: r.Number}) }},
		"without methods":           {before: (*rig).removeMethods},
		"expired without methods":   {before: func(r *rig) { r.removeMethods(); r.Fail("n1") }, waits: true},
		"leases only":               {before: func(r *rig) { r.removeMethods(); r.useLeasesOnly() }, waits: true},
		"acknowledged and back":     {during: func(r *rig) { r.Acknowledge("n1"); r.Login("n1") }},
		"cleared before":            {before: func(r *rig) { r.Clear(r.Holder("n1"), true) }, waits: true},
		"login before":              {before: func(r *rig) { r.Must(r.checkLogin(r.seen("boot", 0, 0))) }, waits: true},
		"login":                     {during: func(r *rig) { r.Must(r.checkLogin(r.seen("boot", 0, 0))) }},
		"login without a position":  {during: func(r *rig) { r.Must(r.checkLogin(nil)) }, waits: true},
		"logout without a position": {during: func(r *rig) { r.Must(r.CheckLogout(r.Ctx, "n1", nil)) }, waits: true},
		"cleared and logged out": {during: func(r *rig) {
			session := r.Login("n1")
			r.Clear(session, false)
			r.Apply(state.Logout{Session: session})
		}},
		"a daemon and a direct login beside a silent server": {during: func(r *rig) {
			r.Enter("n1")
			daemon, direct := r.Login("n1"), r.Login("n1")
			r.Clear(daemon, true)
			r.Clear(direct, false)
		}},
	} {
		onRig(t, 1, func(r *rig) {
			if x.before != nil {
				x.before(r)
			}
			r.openDoubt()
			if x.during != nil {
				x.during(r)
			}
			r.Want(name, r.waitsForN1(), x.waits)
		})
	}
}

func TestAccount_ReportIsVoidOnceTheMachineIsAhead(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.openDoubt()
		r.Must(r.checkLogin(r.seen("boot", 0, 0)))
		r.Want("waits after the report", r.waitsForN1(), false)
		r.Must(r.MarkAhead(bootOfN1("boot"), 0))
		time.Sleep(rigtest.Expiry + time.Second)
		r.Want("rebooted", rigtest.First(r.claimReboot(r.Ctx, bootOfN1("next boot"))), true)
		r.Want("waits before the new boot reports", r.waitsForN1(), true)
		r.Must(r.checkLogin(r.seen("next boot", 0, 0)))
		r.Want("waits afterwards", r.waitsForN1(), false)
	})
}

func TestExpired_WhichReportCounts(t *testing.T) {
	report := func(r *rig, login *gulmv1.LoginRequest) { r.reports(r.CheckLogin(r.Ctx, login)) }
	for name, call := range map[string]func(*rig, *gulmv1.LoginRequest){
		"its own": report,
		"other hardware": func(r *rig, login *gulmv1.LoginRequest) {
			login.Hardware = host.NamedHardware("other")
			report(r, login)
		},
		"after a recovery": func(r *rig, login *gulmv1.LoginRequest) {
			r.State().Doubt().Former = true
			report(r, login)
		},
		"before the doubt": func(r *rig, login *gulmv1.LoginRequest) {
			r.Apply(state.CloseDoubt{Term: r.Number})
			report(r, login)
			r.openDoubt()
		},
		"refused meanwhile": func(r *rig, login *gulmv1.LoginRequest) {
			r.refuseUnknown(r.State(), "n1")
			r.accountExpired("n1", login.GetLoginId(), false)
			r.View(r.forgetRefusals)
		},
	} {
		onRig(t, 1, func(r *rig) {
			session := r.expiredUnder("n1", retained.PolicyLease)
			r.openDoubt()
			time.Sleep(rigtest.Expiry + time.Second)
			call(r, r.loginOf(session, r.seen("boot", 0, 0)))
			r.Want(name+": waits", r.waitsForN1(), name != "its own")
		})
	}
}

func TestExpired_SessionsWithoutAProcessNeedNoReport(t *testing.T) {
	for _, name := range []string{"lock server", "presumed login"} {
		onRig(t, 1, func(r *rig) {
			if name == "lock server" {
				r.Enter("n1")
			}
			r.useLeasesOnly()
			session := r.Login("n1")
			login := r.loginOf(session, r.seen("boot", 0, 0))
			if name == "presumed login" {
				r.Apply(state.Logout{Session: session})
			}
			r.openDoubt()
			r.Want("committed", rigtest.Succeeds(r.expireUnheard(r.Ctx, verdictOn(r.State(), "n1", positionUnknown))), true)
			time.Sleep(rigtest.Expiry + time.Second)
			r.Want(name+": waits at first", r.waitsForN1(), true)
			r.reports(r.CheckLogin(r.Ctx, login))
			r.Want(name+": waits after the report", r.waitsForN1(), false)
		})
	}
}

func TestExpired_AttachesAgainOnlyIfTheDoubtWaitsForIt(t *testing.T) {
	for _, waits := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			session := r.expiredUnder("n1", retained.PolicyLease)
			r.Must(r.MarkAhead(state.Machine{Node: "n2"}, 0))
			if waits {
				r.openDoubt()
			}
			err := r.checkStream(session, Position{}, &gulmv1.SessionRequest{Machine: r.seen("boot", 0, 0)})
			r.Want("has to attach again", errors.Is(err, gulmerr.ErrUnavailable), waits)
		})
	}
}
