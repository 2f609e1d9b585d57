package fencing

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

var rigFeed = member.Feed{Method: "power", Device: "switch"}

// switchedOff fences n1, and returns the worker that has to switch it on.
func (r *rig) switchedOff() *powerOn {
	r.tryFence(r.Fail("n1"))
	return &powerOn{fencing: r.Fencing, id: rigtest.N1, switcher: r.Power, log: r.Log}
}

func (r *rig) failAgain() member.NodeID {
	r.Holder("n1", func(req *member.LoginRequest) { req.BootID = "next boot" })
	return r.Expire("n1")
}

func TestPowerOn_NeedsACommitWithinItsPermit(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"in time": func(*rig) {},
		"slow commit": func(r *rig) {
			rigtest.OnCommit(r.Rig, func(state.PowerOnStarted) { time.Sleep(startLimit + time.Millisecond) })
		},
		"deposed":      (*rig).Depose,
		"failed again": func(r *rig) { r.failAgain() },
	} {
		onRig(t, 1, func(r *rig) {
			p := r.switchedOff()
			change(r)
			r.Want(name+": succeeds", p.switchOn(r.Ctx, r.Plan(), rigFeed, false) == nil, name == "in time")
			r.Want(name+": off", r.Power.Off("n1"), name != "in time")
		})
	}
}

func TestPowerOn_WaitsUntilDueAndSettled(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"due":          func(*rig) {},
		"late off":     func(r *rig) { r.Record("n1").Ledger.Held = true },
		"failed again": func(r *rig) { r.failAgain() },
		"incomplete":   (*rig).MakeIncomplete,
		"late off by hand": func(r *rig) {
			late := attemptOf(offAttempt)
			late.Late = true
			r.Apply(r.ManualCommand("n1", member.ManualFence{Operator: "alice", Attempts: []member.Attempt{late}}))
		},
	} {
		onRig(t, 1, func(r *rig) {
			p := r.switchedOff()
			change(r)
			r.Want(name, p.awaitSettled(r.Within(rigtest.Settle-time.Second), false), name == "due")
		})
	}
}

func TestPowerOn_NextFenceOutwaitsIt(t *testing.T) {
	for b, want := range map[fencetest.Behaviour]time.Duration{
		{}: 0, {OnFails: true}: rigtest.Settle, {OnDelay: time.Hour}: startLimit + time.Minute + rigtest.Settle,
	} {
		onRig(t, 1, func(r *rig) {
			p := r.switchedOff()
			r.Power.Set("n1", b)
			r.WantWait("the fence", want, func() {
				r.Loop(func(ctx context.Context) error { return p.switchOn(ctx, r.Plan(), rigFeed, false) })
				time.Sleep(time.Millisecond)
				r.waitUntilFenceable(r.Within(2*time.Minute), r.Log, r.failAgain())
			})
		})
	}
}

// The method may have been a hypervisor's, whose on would resume a suspended machine.
func TestPowerOn_RemovedMethodStaysOff(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Apply(state.FenceBegin{Term: r.Number, NodeID: r.Fail("n1")})
		r.Want("agent starts", rigtest.Succeeds(r.beginAttempt(r.Ctx, r.Log, rigtest.N1, offAttempt, []member.Feed{{Method: "removed", Device: "vm"}})), true)
		r.Want("after a fence by hand", r.ManualCommand("n1", member.ManualFence{Fenced: true}).StayOff, []string{"removed"})
		r.tryFence(rigtest.N1)
		r.Want("owed", r.Record("n1").Ledger.PowerOn.Owed, []member.Feed{rigFeed})
	})
}
