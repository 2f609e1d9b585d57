package fencing

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

var offAttempt = fence.Attempt{Method: "power", Device: "switch", Agent: "fence_sim", Action: "off"}

// tryFence runs the worker of a fence for one round.
func (r *rig) tryFence(l member.NodeID) {
	ctx := r.Within(time.Second)
	r.fenceNode(ctx, ctx, l)
}

// wantPermit checks that a permit counts from before the confirmation, and is denied without one. It needs a rig
// with several servers, and deposes its master.
func (r *rig) wantPermit(ask func(context.Context) (fence.Permit, error)) {
	r.T.Helper()
	permit, err := ask(r.Ctx)
	r.Must(err)
	r.Must(permit.CheckAt(time.Now()))
	r.Want("valid for the whole limit after the confirmation", permit.CheckAt(time.Now().Add(startLimit)) == nil, false)
	r.Depose()
	r.Want("granted to a deposed master", rigtest.Succeeds(ask(r.Ctx)), false)
}

func TestFence_AgentPermitCountsFromBeforeTheConfirmation(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Apply(state.FenceBegin{Term: r.Number, NodeID: r.Fail("n1")})
		r.wantPermit(func(ctx context.Context) (fence.Permit, error) {
			return r.beginAttempt(ctx, r.Log, rigtest.N1, offAttempt, nil)
		})
	})
}

func TestFence_AgentNeedsACommitAndThenAMajority(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*rig)
		rounds int
		off    bool
	}{
		"undisturbed":              {func(*rig) {}, 1, true},
		"deposed after the intent": {func(r *rig) { rigtest.OnCommit(r.Rig, func(state.FenceBegin) { r.Depose() }) }, 0, false},
		"deposed after the start":  {func(r *rig) { rigtest.OnCommit(r.Rig, func(state.FenceStarted) { r.Depose() }) }, 1, false},
		"blocked after the intent": {func(r *rig) { rigtest.OnCommit(r.Rig, func(state.FenceBegin) { r.Replaces(r.Reboot("n1"), "") }) }, 1, false},
		"newer term":               {func(r *rig) { r.Apply(state.BeginTerm{Term: r.Number + 1, Server: "lk2"}) }, 0, false},
		"failing device":           {func(r *rig) { r.Power.Set("n1", fencetest.Behaviour{Fail: -1}) }, 1, false},
		"unknown outlet is off":    {func(r *rig) { r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerOff}) }, 1, false},
	} {
		onRig(t, 1, func(r *rig) {
			r.Fail("n1")
			tt.change(r)
			r.tryFence(rigtest.N1)
			r.Want(name+": rounds", len(r.Power.Calls()), tt.rounds)
			r.Want(name+": off", r.Power.Off("n1"), tt.off)
			r.Want(name+": fenced", r.StateOf("n1") == member.Fenced, tt.off)
		})
	}
}

func TestFence_WaitsWhileBlocked(t *testing.T) {
	for name, fail := range map[string]func(*rig){
		"nothing":    func(r *rig) { r.Fail("n1") },
		"incomplete": func(r *rig) { r.Fail("n1"); r.MakeIncomplete() },
		"paused":     func(r *rig) { r.Fail("n1"); r.PauseFencing() },
		"rebooted":   func(r *rig) { r.Fail("n1"); r.Replaces(r.Reboot("n1"), "") },
		"manual":     func(r *rig) { r.Join(r.Login("n1"), retained.PolicyManual, 0); r.Expire("n1") },
	} {
		onRig(t, 1, func(r *rig) {
			fail(r)
			r.Want(name, r.waitUntilFenceable(r.Within(time.Second), r.Log, rigtest.N1), name == "nothing")
		})
	}
}

func TestFence_NextMasterKnowsOfASuspension(t *testing.T) {
	for _, outcome := range []fence.Outcome{fence.OutcomeFailed, fence.OutcomeMayBeSuspended} {
		onRig(t, 1, func(r *rig) {
			r.Apply(state.FenceBegin{Term: r.Number, NodeID: r.Fail("n1")})
			attempt := offAttempt
			attempt.Outcome = outcome
			r.recordAttempt(r.Ctx, r.Log, rigtest.N1, attempt, 0)
			r.Elect()
			r.tryFence(rigtest.N1)
			r.Want(string(outcome), r.Power.Calls()[0].Plan.MayBeSuspended, outcome == fence.OutcomeMayBeSuspended)
		})
	}
}

func TestFence_NextMasterKnowsOfAnOff(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		l := r.Fail("n1")
		r.Apply(state.FenceBegin{Term: r.Number, NodeID: l})
		r.Must(r.recordOff(r.Ctx, l, fence.Outlet{Device: "vc", Print: "1a"}, fence.OffSentWhileOn))
		r.Must(r.recordOff(r.Ctx, l, fence.Outlet{Device: "vc", Print: "2b"}, fence.OffSent))
		r.Must(r.recordOff(r.Ctx, l, fence.Outlet{Device: "vc", Print: "2b"}, fence.OffNone))
		for range 2 * member.MaxAttempts {
			r.recordAttempt(r.Ctx, r.Log, l, offAttempt, 0)
		}
		r.Elect()
		r.tryFence(l)
		offs := r.Power.Calls()[0].Plan.Offs
		r.Want("sent", offs["1a"], fence.OffSentWhileOn)
		r.Want("withdrawn", offs["2b"], fence.OffNone)
		r.Want("offs of the next fence", len(r.sentOffs(member.NodeID{Node: "n1", Incarnation: l.Incarnation + 1})), 0)
	})
}

func TestFence_FabricIsNoProofOfPowerLoss(t *testing.T) {
	for _, power := range []bool{true, false} {
		onRig(t, 1, func(r *rig) {
			r.UseAgent("fence_apc")
			if !power {
				r.devices.fencer = rigtest.Fabric{Switch: r.Power}
			}
			r.tryFence(r.Fail("n1"))
			r.Want("power was cut", r.Record("n1").Fence.Power, power)
		})
	}
}

func TestTrust_FollowsWhatTheOutletSaidOfALiveNode(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		for _, tt := range []struct {
			power fence.Power
			alive bool
			want  fence.Trust
		}{
			{fence.PowerNone, true, fence.TrustUnknown},
			{fence.PowerOn, true, fence.TrustSeen},
			{fence.PowerOff, false, fence.TrustSeen},
			{fence.PowerOff, true, fence.TrustWrong},
		} {
			r.Power.Set("n1", fencetest.Behaviour{Power: tt.power})
			if tt.alive {
				time.AfterFunc(time.Second, func() { r.Beats.Received("n1", number, 1) })
			}
			r.Want("rehearsed", rigtest.Succeeds(r.rehearseNode(r.Ctx, rigtest.N1)), true)
			r.Want(fmt.Sprint(tt), r.devices.Trust("n1", r.Outlet()), tt.want)
			r.Want("another outlet", r.devices.Trust("n1", fence.Outlet{Device: "switch", Print: "other"}), fence.TrustUnknown)
		}
	})
}

func TestTrust_SBDMustAnswerInThisSession(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.UseAgent(fence.SBDAgent)
		number := r.Holder("n1")
		for session, want := range map[uint64]fence.Trust{number: fence.TrustSeen, number + 1: fence.TrustUnknown} {
			r.recordAnswer(r.Ctx, r.Log, session, fence.Sighting{Node: "n1", Outlet: r.Outlet(), Power: fence.PowerOn, Answered: true})
			r.Want("trust", r.devices.Trust("n1", r.Outlet()), want)
		}
	})
}

func TestPing_NeedsAPermit(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.UseAgent(fence.SBDAgent)
		r.Fail("n1")
		r.Holder("n2")
		r.Want("rehearsal after the expiry", rigtest.Succeeds(r.mayPing(rigtest.N1, member.LoggedIn)(r.Ctx)), false)
		r.Want("other incarnation", rigtest.Succeeds(r.mayPing(member.NodeID{Node: "n1", Incarnation: 2}, member.Expired)(r.Ctx)), false)

		r.Power.Set("n1", fencetest.Behaviour{Fail: -1})
		r.tryFence(rigtest.N1)
		plan := r.Power.Calls()[0].Plan
		r.Want("end of a former master's pings", plan.PingsEnd.Sub(r.Began), startLimit+fence.PingTime)
		if plan.MayPing == nil {
			r.T.Fatal("the fence may ping at any time")
		}
		r.wantPermit(plan.MayPing)
		answers, _ := r.rehearseNode(r.Ctx, member.NodeID{Node: "n2", Incarnation: 1})
		r.Want("a deposed master has pinged", answers[0].Answered, false)
	})
}

func TestPing_FenceCommandOutwaitsIt(t *testing.T) {
	for _, own := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.UseAgent(fence.SBDAgent)
			r.Config.Lock.FenceCommand = "/opt/fence"
			r.Holder("n1")
			pinged := r.Began
			if own {
				time.Sleep(rigtest.Expiry)
				pinged = time.Now()
				r.Want("may ping", rigtest.Succeeds(r.mayPing(rigtest.N1, member.LoggedIn)(r.Ctx)), true)
			}
			r.WantWait("the fence", startLimit+fence.PingTime-time.Since(pinged), func() { _, _ = r.fenceOnce(r.Ctx, r.Log, r.Expire("n1")) })
		})
	}
}

func TestWatchdog_ProvesNothingInDoubt(t *testing.T) {
	for _, use := range []member.WatchdogUse{member.WatchdogAlways, member.WatchdogFeedIdle} {
		onRig(t, 1, func(r *rig) {
			req := r.Request("n1", "boot")
			r.Apply(state.Login{LoginRequest: req})
			req.Expiry, req.Watchdog, req.WatchdogUse = time.Minute.Milliseconds(), names.Watchdog{ResetMs: 1000}, use
			r.Apply(state.Login{LoginRequest: req})
			proves := func() bool { return r.withWatchdog(r.Plan(), r.State(), rigtest.N1).Watchdog == time.Second }
			r.Want("expiry", r.withWatchdog(r.Plan(), r.State(), rigtest.N1).Expiry, time.Minute)
			r.Want("before", proves(), true)
			r.Apply(state.OpenDoubt{Term: r.Number + 1})
			r.Want("in doubt", proves(), false)
			r.Want("has asked to be fed while idle", WatchdogProves(r.State(), member.Guard{Timeout: 1000, AsksIdle: true}), false)
			r.Apply(state.Expire{Term: r.Number, NodeID: rigtest.N1, Seen: ^uint64(0), Unknown: use == member.WatchdogFeedIdle})
			r.Apply(state.CloseDoubt{Term: r.Number})
			r.Want("after an expiry for unknown locks", proves(), use == member.WatchdogAlways)
		})
	}
}

func TestWatchdog_ProvesNothingForAMachineThatIsAhead(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Login("n1", func(req *member.LoginRequest) { req.Watchdog = names.Watchdog{ResetMs: 1000} })
		r.Want("before", r.withWatchdog(r.Plan(), r.State(), rigtest.N1).Watchdog, time.Second)
		r.Apply(state.FoundAhead{Term: r.Number, Machine: state.Machine{Node: "n1"}})
		r.Want("ahead", r.withWatchdog(r.Plan(), r.State(), rigtest.N1).Watchdog, time.Duration(0))
	})
}

func TestWatchdog_IsJudgedAgainAfterTheWait(t *testing.T) {
	for _, foundAhead := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.Login("n1", func(req *member.LoginRequest) { req.Watchdog = names.Watchdog{ResetMs: 1000} })
			r.Apply(state.Expire{Term: r.Number, NodeID: rigtest.N1, Seen: ^uint64(0)})
			r.Apply(state.FenceBegin{Term: r.Number, NodeID: rigtest.N1})
			plan := fence.Plan{Node: "n1", Methods: []fence.Method{{Name: "reset", Steps: []fence.Step{{Device: "dog", Agent: fence.WatchdogAgent}}}}}
			plan = r.withWatchdog(plan, r.State(), rigtest.N1)
			if foundAhead {
				r.Apply(state.FoundAhead{Term: r.Number, Machine: state.Machine{Node: "n1"}})
			}
			r.Want("proof", rigtest.Succeeds(r.runMethods(r.Ctx, r.Log, rigtest.N1, plan, false)), !foundAhead)
		})
	}
}

func TestLogin_BlockedUntilLateAgentsHaveSettled(t *testing.T) {
	for name, want := range map[string]time.Duration{
		"late": rigtest.Settle, "silent device": maxDeviceChecks * rigtest.Settle, "unreported": rigtest.Settle + startLimit + time.Minute,
	} {
		onRig(t, 1, func(r *rig) {
			r.Power.Set("n1", fencetest.Behaviour{Fail: 1, Late: true})
			r.tryFence(r.Fail("n1"))
			switch name {
			case "silent device":
				r.Power.Set("n1", fencetest.Behaviour{Power: fence.PowerNone})
			case "unreported":
				r.Want("agent starts", rigtest.Succeeds(r.beginAttempt(r.Ctx, r.Log, rigtest.N1, offAttempt, nil)), true)
			}
			r.Acknowledge("n1")
			if !r.Record("n1").Ledger.Held {
				r.T.Fatalf("%s: the login is not blocked", name)
			}
			r.WantWait(name, want, func() { r.unblockLogin(r.Within(2*want), rigtest.N1) })
			r.Want("still blocked", r.Record("n1").Ledger.Held, false)
		})
	}
}

func TestFence_OnlyAnOperatorsFenceSkipsTheBootDelay(t *testing.T) {
	for operator, want := range map[string]string{"": blockedByStart, "alice": ""} {
		onDesk(t, func(r *rig, servers rigtest.LockServers) {
			r.Config.Lock.FenceStartDelay = time.Hour
			r.Holder("n1")
			r.Apply(state.Expire{Term: r.Number, NodeID: rigtest.N1, Seen: ^uint64(0), Operator: operator})
			servers.Restart()
			r.Want("the fence waits", r.fenceBlocked(rigtest.N1), want)
		})
	}
}

// unrecordedLosses are those where only the master's memory says that a machine is ahead.
type unrecordedLosses struct{ stateLosses }

func (unrecordedLosses) IsAhead(*state.State, string) bool { return true }

func TestWatchdog_ProvesNothingForAnUnrecordedLoss(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Login("n1", func(req *member.LoginRequest) { req.Watchdog = names.Watchdog{ResetMs: 1000} })
		r.Want("before", r.withWatchdog(r.Plan(), r.State(), rigtest.N1).Watchdog, time.Second)
		r.losses = unrecordedLosses{}
		r.Want("ahead", r.withWatchdog(r.Plan(), r.State(), rigtest.N1).Watchdog, time.Duration(0))
	})
}

func TestFence_WaitsOnlySoLongForALoginThatNeverCompletes(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		l := r.Fail("n1")
		for began := time.Now(); time.Since(began) < 5*rigtest.Expiry; time.Sleep(time.Second) {
			r.Replaces(r.Reboot("n1"), "")
			r.Want("the fence waits", r.fenceBlocked(l) == blockedByBoot, time.Since(began) < 3*rigtest.Expiry)
		}
	})
}
