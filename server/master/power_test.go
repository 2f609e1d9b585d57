package master

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/fence/sim"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

var rigFeed = member.Feed{Method: "power", Device: "switch"}

// switchedOff fences n1, and returns the worker that has to switch it on.
func (r *rig) switchedOff() *powerOn {
	r.tryFence(r.fail("n1"))
	return &powerOn{fencing: r.fencing, id: n1, switcher: r.power, log: r.Log}
}

func (r *rig) failAgain() member.NodeID {
	r.holder("n1", func(req *member.LoginRequest) { req.BootID = "next boot" })
	return r.expire("n1")
}

func TestPowerOn_NeedsACommitWithinItsPermit(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"in time":      func(*rig) {},
		"slow commit":  func(r *rig) { onCommit(r, func(state.PowerOnStarted) { time.Sleep(startLimit + time.Millisecond) }) },
		"deposed":      (*rig).depose,
		"failed again": func(r *rig) { r.failAgain() },
	} {
		onRig(t, 1, func(r *rig) {
			p := r.switchedOff()
			change(r)
			r.want(name+": succeeds", p.switchOn(r.Ctx, r.plan(), rigFeed, false) == nil, name == "in time")
			r.want(name+": off", r.power.Off("n1"), name != "in time")
		})
	}
}

func TestPowerOn_WaitsUntilDueAndSettled(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"due":          func(*rig) {},
		"late off":     func(r *rig) { r.record("n1").Ledger.Held = true },
		"failed again": func(r *rig) { r.failAgain() },
		"incomplete":   (*rig).makeIncomplete,
		"late off by hand": func(r *rig) {
			late := attemptOf(offAttempt)
			late.Late = true
			r.must(r.m.NoteManual(r.Ctx, "n1", member.ManualFence{Operator: "alice", Attempts: []member.Attempt{late}}))
		},
	} {
		onRig(t, 1, func(r *rig) {
			p := r.switchedOff()
			change(r)
			r.want(name, p.awaitSettled(r.within(rigSettle-time.Second), false), name == "due")
		})
	}
}

func TestPowerOn_NextFenceOutwaitsIt(t *testing.T) {
	for b, want := range map[sim.Behaviour]time.Duration{
		{}: 0, {OnFails: true}: rigSettle, {OnDelay: time.Hour}: startLimit + time.Minute + rigSettle,
	} {
		onRig(t, 1, func(r *rig) {
			p := r.switchedOff()
			r.power.Set("n1", b)
			r.wantWait("the fence", want, func() {
				r.loop(func(ctx context.Context) error { return p.switchOn(ctx, r.plan(), rigFeed, false) })
				time.Sleep(time.Millisecond)
				r.waitUntilFenceable(r.within(2*time.Minute), r.Log, r.failAgain())
			})
		})
	}
}

// The method may have been a hypervisor's, whose on would resume a suspended machine.
func TestPowerOn_RemovedMethodStaysOff(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.apply(state.FenceBegin{Term: r.Number, NodeID: r.fail("n1")})
		r.want("agent starts", succeeds(r.beginAttempt(r.Ctx, r.Log, n1, offAttempt, []member.Feed{{Method: "removed", Device: "vm"}})), true)
		r.want("after a fence by hand", r.m.manualCommand("n1", member.ManualFence{Fenced: true}).StayOff, []string{"removed"})
		r.tryFence(n1)
		r.want("owed", r.record("n1").Ledger.PowerOn.Owed, []member.Feed{rigFeed})
	})
}
