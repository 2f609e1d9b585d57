//go:build e2e

package logloss

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// actions describes what a step proposes, and whom it begins to refuse.
func (r *rig) actions(step func() error) string {
	var all []string
	leader, refused := r.Leader, maps.Clone(r.refused)
	r.Leader = hookedLeader{leader, func(c state.Command) error {
		switch c := c.(type) {
		case state.Expire:
			all = append(all, "expire "+c.Node)
		case state.RequireFence:
			all = append(all, "fence "+c.Node)
		default:
			all = append(all, fmt.Sprintf("%T", c))
		}
		return nil
	}}
	r.Must(step())
	r.Leader = leader
	for _, node := range slices.Sorted(maps.Keys(r.refused)) {
		if _, known := refused[node]; !known {
			all = append(all, "refuse "+node)
		}
	}
	return strings.Join(all, ", ")
}

// blockLogin makes n1 a fenced node that an abandoned attempt may still cut off.
func (r *rig) blockLogin() {
	r.Fail("n1")
	r.Acknowledge("n1")
	r.Record("n1").Ledger.Held = true
}

func TestRefused_WhatFollowsAnExpiryTimeLater(t *testing.T) {
	running := func(r *rig) { r.Holder("n1") }
	leased := func(r *rig) { r.expiredUnder("n1", retained.PolicyLease) }
	for name, x := range map[string]struct {
		prepare []func(*rig)
		want    string
	}{
		"running":                 {[]func(*rig){running}, "expire n1"},
		"running without methods": {[]func(*rig){running, (*rig).removeMethods}, "expire n1"},
		"running, paused":         {[]func(*rig){running, (*rig).PauseFencing}, ""},
		"absent":                  {nil, "expire n1"},
		"absent without methods":  {[]func(*rig){(*rig).removeMethods}, ""},
		"absent, leases only":     {[]func(*rig){(*rig).useLeasesOnly}, ""},
		"login blocked":           {[]func(*rig){(*rig).blockLogin}, ""},
		"leased":                  {[]func(*rig){leased}, "fence n1"},
		"leased without methods":  {[]func(*rig){leased, (*rig).removeMethods}, ""},
		"leased, paused":          {[]func(*rig){leased, (*rig).PauseFencing}, ""},
	} {
		onRig(t, 1, func(r *rig) {
			for _, prepare := range x.prepare {
				prepare(r)
			}
			r.openDoubt()
			r.Must(r.MarkAhead(bootOfN1("boot"), 0))
			step := func() error { return r.expireRefused(r.Ctx) }
			r.Want(name+": at once", r.actions(step), "")
			time.Sleep(rigtest.Expiry + time.Second)
			r.Want(name, r.actions(step), x.want)
		})
	}
}

// n2 has never come, so it is taken whenever n1 is passed over.
func TestForgotten_WhichNodeIsTakenNext(t *testing.T) {
	const early, late = rigtest.Expiry + time.Second, 2*rigtest.Expiry + time.Second
	leased := func(r *rig) { r.expiredUnder("n1", retained.PolicyLease) }
	for name, x := range map[string]struct {
		after   time.Duration
		prepare func(*rig)
		want    string
	}{
		"absent":                 {early, func(*rig) {}, "expire n1"},
		"absent, watchdogs":      {late, func(r *rig) { r.UseAgent(fence.WatchdogAgent) }, ""},
		"running, watchdogs":     {late, func(r *rig) { r.UseAgent(fence.WatchdogAgent); r.Holder("n1") }, "refuse n1"},
		"leases only":            {late, (*rig).useLeasesOnly, ""},
		"running":                {late, func(r *rig) { r.Holder("n1") }, "refuse n1"},
		"running with a lease":   {late, func(r *rig) { r.Join(r.Login("n1"), retained.PolicyLease, time.Hour) }, "refuse n1"},
		"running, stalled":       {late, func(r *rig) { r.Holder("n1") }, "expire n2"},
		"refused":                {late, func(r *rig) { r.Holder("n1"); r.refuseUnknown(r.State(), "n1") }, "expire n2"},
		"ahead":                  {late, func(r *rig) { r.Apply(state.FoundAhead{Term: r.Number, Machine: bootOfN1("boot")}) }, "expire n2"},
		"login blocked":          {late, (*rig).blockLogin, "expire n2"},
		"leased":                 {late, leased, "fence n1"},
		"leased, early":          {early, leased, "expire n2"},
		"daemon late, watchdogs": {late, func(r *rig) { r.UseAgent(fence.WatchdogAgent); r.Enter("n1"); r.daemons["n1"] = true }, ""},
		"server":                 {early, func(r *rig) { r.Enter("n1") }, "expire n2"},
		"server and daemon":      {early, func(r *rig) { r.Enter("n1"); r.Holder("n1"); r.daemons["n1"] = true }, "expire n2"},
		"daemon's login lost":    {early, func(r *rig) { r.Enter("n1"); r.daemons["n1"] = true }, "expire n1"},
	} {
		onRig(t, 1, func(r *rig) {
			r.noteServers()
			x.prepare(r)
			r.Apply(state.OpenDoubt{Term: r.Number + 1})
			time.Sleep(x.after)
			if name == "running, stalled" {
				r.Stall()
			}
			r.Want(name, r.actions(func() error { return r.expireForgotten(r.Ctx) }), x.want)
		})
	}
}

func TestForgotten_NodesGetTimeToReconnectAfterAPause(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.openDoubt("n3", "n4")
		look := func(after time.Duration) string {
			time.Sleep(after)
			return r.actions(func() error { return r.expireForgotten(r.Ctx) })
		}
		r.PauseFencing()
		r.Want("during the pause", look(time.Hour), "")
		r.Apply(state.ResumeFencing{Term: r.Number, Operator: "alice"})
		r.Want("after a slow commit", look(time.Minute), "")
		r.Want("an expiry time later", look(rigtest.Expiry+time.Second), "expire n2")
		r.Want("two expiry times later", look(rigtest.Expiry), "refuse n1")
	})
}

func TestForgotten_NodeCanLogInWithItsConfiguredNumber(t *testing.T) {
	for name, x := range map[string]struct {
		prepare    func(*rig)
		wantNumber uint32
	}{
		"new":         {func(*rig) {}, 7},
		"has another": {func(r *rig) { r.Apply(state.Logout{Session: r.Login("n1")}) }, 1},
		"taken":       {func(r *rig) { r.Login("n2", func(req *member.LoginRequest) { req.Number.Own = 7 }) }, 8},
	} {
		onRig(t, 1, func(r *rig) {
			x.prepare(r)
			n1, _ := r.Config.Node("n1")
			n1.ID = 7
			r.openDoubt()
			r.Want(name+": committed", rigtest.Succeeds(r.expireUnheard(r.Ctx, verdictOn(r.State(), "n1", positionUnknown))), true)
			r.Want(name+": state", r.StateOf("n1"), member.Expired)
			r.Want(name+": number", r.Record("n1").Number, x.wantNumber)
		})
	}
}

func TestForgotten_BreakerCountsFencesThatAreStillToCome(t *testing.T) {
	for name, x := range map[string]struct {
		change          func(r *rig, node string)
		refused, allows bool
	}{
		"running":            {change: func(r *rig, node string) { r.Holder(node) }, allows: true},
		"expired":            {change: func(r *rig, node string) { r.Fail(node) }},
		"refused":            {change: func(r *rig, node string) { r.Holder(node) }, refused: true},
		"refused and absent": {change: func(r *rig, node string) { r.Apply(state.Logout{Session: r.Login(node)}) }, refused: true, allows: true},
	} {
		onRig(t, 1, func(r *rig) {
			r.Config.Lock.BreakerNodes, r.Config.Lock.BreakerPercent = 0, 1
			x.change(r, "n3")
			x.change(r, "n4")
			r.openDoubt()
			if x.refused {
				r.refuseUnknown(r.State(), "n3")
				r.refuseUnknown(r.State(), "n4")
			}
			time.Sleep(rigtest.Expiry + time.Second)
			r.Want(name, r.mayFenceAnother(r.State()), x.allows)
		})
	}
}

func TestForgotten_BootDelayEndsEarlyOnlyIfFailedNodesHoldUpOthers(t *testing.T) {
	for _, x := range []struct{ back, booting bool }{{true, false}, {false, false}, {true, true}} {
		onRig(t, 1, func(r *rig) {
			r.Fail("n1")
			r.openDoubt("n2", "n3")
			if !x.booting {
				r.Acknowledge("n4")
			}
			r.Apply(state.BeginTerm{Term: r.Number, Server: r.Server, Await: time.Hour.Milliseconds()})
			if x.back {
				r.Login("n2")
			}
			r.Want("at once", r.mayFenceAnother(r.State()), false)
			time.Sleep(rigtest.Expiry + time.Second)
			r.Want(fmt.Sprintf("%+v", x), r.mayFenceAnother(r.State()), x.back && !x.booting)
		})
	}
}

func TestRefusal_EndsWithTheIncarnation(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.Holder("n2")
		r.openDoubt()
		r.refuseUnknown(r.State(), "n1")
		r.Expire("n1")
		r.Acknowledge("n1")
		r.Want("the next incarnation is acknowledged", r.GetsAcks(r.Login("n1")), true)

		r.refuseUnknown(r.State(), "n2")
		r.Expire("n2")
		r.Must(r.expireRefused(r.Ctx))
		_, refused := r.refusalOf("n2")
		r.Want("refused after its expiry", refused, false)
	})
}

func TestRefusal_LastsForTheLongestToldExpiryUpToALimit(t *testing.T) {
	for told, want := range map[time.Duration]time.Duration{time.Minute: time.Minute, 2 * maxToldExpiry: maxToldExpiry} {
		onRig(t, 1, func(r *rig) {
			x, _ := r.State().Members().Session(r.Holder("n1"))
			a := &gulmv1.Attach{Node: "n1", SeenTerm: r.Number, SeenIndex: lostIndex, ExpiryMs: told.Milliseconds()}
			r.Want("served", r.CheckStream(r.Ctx, x, a, &gulmv1.SessionRequest{}) == nil, false)
			r.Want("another process is admitted", r.checkLogin(nil) == nil, false)
			r.Want("refused for", rigtest.First(r.refusalOf("n1")).expiry, want)
		})
	}
}

// It may have logged in again, in an entry that is lost.
func TestForgotten_NodeThatWasFencedBeforeIsExpiredAgain(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Fail("n1")
		r.Acknowledge("n1")
		r.openDoubt()
		time.Sleep(rigtest.Expiry + time.Second)
		r.Must(r.expireForgotten(r.Ctx))
		r.Want("state", r.StateOf("n1"), member.Expired)
	})
}
