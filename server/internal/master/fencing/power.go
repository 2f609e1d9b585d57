package fencing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// powerOnGrace is how long a newer fence lets a running on finish. One that is killed costs the settle time.
const powerOnGrace = 5 * time.Second

// defersPowerOn reports whether fences end at their proof, and leave the power-on to PowerOnNodes.
func (d *Devices) defersPowerOn() bool {
	_, can := d.fencer.(fence.PowerSwitcher)
	return can
}

// feedsOf converts feeds to the ledger's form.
func feedsOf(feeds []fence.Feed) (out []member.Feed) {
	for _, f := range feeds {
		out = append(out, member.Feed(f))
	}
	return out
}

// stayOff returns the methods that must not switch a node on after the given one has proved its fence.
func (d *Devices) stayOff(plan fence.Plan, node, proof string) []string {
	n, _ := d.Node(node)
	var owed []fence.Feed
	for _, f := range n.Ledger.PowerOn.Owed {
		owed = append(owed, fence.Feed(f))
	}
	return plan.StayOff(proof, owed...)
}

// outlast returns a context that ends with parent, or some time after ctx. How long is asked when ctx ends.
func outlast(parent, ctx context.Context, howLong func() time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(parent)
	stop := context.AfterFunc(ctx, func() {
		timing.Sleep(longer, howLong())
		cancel()
	})
	return longer, func() { stop(); cancel() }
}

// PowerOnNodes switches on the machines that fences have switched off, with one worker for each. A pause of
// fencing does not stop it.
func (f *Fencing) PowerOnNodes(loop context.Context) error {
	switcher, ok := f.devices.fencer.(fence.PowerSwitcher)
	if !ok {
		<-loop.Done()
		return nil
	}
	due := func(s *state.State) []member.NodeID { return s.Members().PowerOnsDue() }
	return f.RunWorkers(loop, due, func(ctx context.Context, l member.NodeID) {
		agents, cancel := outlast(loop, ctx, func() time.Duration {
			if n, _ := f.Node(l.Node); n.State == member.Expired {
				return powerOnGrace
			}
			return 0
		})
		defer cancel()
		p := powerOn{fencing: f, id: l, switcher: switcher, log: f.Log.With("node", l.Node, "incarnation", l.Incarnation)}
		p.run(ctx, agents)
	})
}

// powerOn is the worker for one machine.
type powerOn struct {
	fencing  *Fencing
	id       member.NodeID
	switcher fence.PowerSwitcher
	log      *slog.Logger
}

// run switches the feeds on, round after round, until ctx ends. Agents run with the other context.
//
// A device with a late off may not answer before the machine has power: a BMC behind a PDU. So the first round
// follows the first settle time. A feed is done only after a round that began with the login unblocked.
func (p *powerOn) run(ctx, agents context.Context) {
	f := p.fencing
	for round, tried := 0, false; p.awaitSettled(ctx, tried); tried = true {
		n, _ := f.Node(p.id.Node)
		cluster := f.Cluster()
		plan, _ := cluster.FencePlan(n.Name)
		// Only straight after an undisturbed fence is the machine known to be off.
		askFirst := tried || n.State != member.Fenced || n.Fence.Late || n.Ledger.PowerOn.Settles() > f.Clock()
		plan.StillOff = n.State == member.Fenced && n.Fence.Power && !n.Fence.Lied
		failed := false
		for _, feed := range inOrder(n.Ledger.PowerOn.Owed, plan) {
			err := p.switchOn(agents, plan, feed, askFirst)
			if ctx.Err() != nil {
				return
			}
			if errors.Is(err, fence.ErrPlan) && n.State == member.LoggedIn {
				err = nil // the machine runs, and the configuration no longer has this feed
			}
			if err != nil || !n.Ledger.Held {
				failed = !p.settle(ctx, feed, err) || failed
			}
		}
		if failed {
			f.pauseFence(ctx, f.fencePause(round), cluster)
			round++
		}
	}
}

// awaitSettled waits until no late off is expected any more, and returns false if ctx ends first. For the first
// round one settle time is enough, even if a device does not answer after it.
func (p *powerOn) awaitSettled(ctx context.Context, tried bool) bool {
	f := p.fencing
	var first int64 // the end of the first wait
	for ctx.Err() == nil {
		n, _ := f.Node(p.id.Node)
		if first == 0 {
			first = n.Ledger.BlockedUntil
		}
		waitsAgain := first != 0 && f.Clock() >= first && n.Ledger.BlockedUntil > first
		settled := !n.Ledger.Held || waitsAgain && !tried
		if n.PowerOnDue() && settled && f.Clock() >= n.Ledger.PowerOn.NotBefore && !f.incomplete() {
			return true
		}
		timing.Sleep(ctx, fenceBlockedPeriod)
	}
	return false
}

// inOrder returns the owed feeds in the order of the plan, after those that it does not have.
func inOrder(owed []member.Feed, plan fence.Plan) []member.Feed {
	all := plan.Feeds()
	return slices.SortedStableFunc(slices.Values(owed), func(a, b member.Feed) int {
		return slices.Index(all, fence.Feed(a)) - slices.Index(all, fence.Feed(b))
	})
}

// switchOn runs the steps of one feed. Like an off, each is committed first and runs under a permit, so that a
// newer fence knows of it under any master.
func (p *powerOn) switchOn(ctx context.Context, plan fence.Plan, feed member.Feed, askFirst bool) error {
	f := p.fencing
	settle := f.Cluster().Lock.FenceSettleTime
	var until int64 // of the agent that may have been announced, 0 for none
	return p.switcher.PowerOn(ctx, plan, fence.Feed(feed), askFirst, fence.Hooks{
		Begin: func(ctx context.Context, a fence.Attempt) (fence.Permit, error) {
			// The permit runs from before the commit, however long that takes: Until counts from here.
			permit, now := fence.PermitFor(startLimit), f.Clock()
			until = now + (startLimit + f.devices.Refine(plan).PowerOnTimeout(fence.Feed(feed)) + settle).Milliseconds()
			err := f.doOrRefuse(ctx, state.PowerOnStarted{Term: f.Number, NodeID: p.id, Feed: feed, Clock: now, Until: until}, p.id)
			if err == nil {
				p.log.Info("fence agent starts", "method", a.Method, "device", a.Device, "agent", a.Agent, "action", a.Action)
			}
			return permit, err
		},
		End: func(a fence.Attempt) {
			f.Metrics.FenceAttempts.WithLabelValues(a.Device, string(a.Outcome)).Inc()
			end := state.PowerOnEnded{Term: f.Number, NodeID: p.id, Attempt: attemptOf(a), Clock: f.Clock(), Until: until}
			if a.Late {
				end.Late = end.Clock + settle.Milliseconds()
			}
			if until != 0 {
				_, _ = f.Do(f.Ctx, end) // if it is lost, a newer fence waits longer
			}
			until = 0
		},
		Seen: func(x fence.Sighting) { f.recordSighting(ctx, p.log, x) },
	})
}

// settle commits how a feed has ended, and reports whether it is done.
func (p *powerOn) settle(ctx context.Context, feed member.Feed, failure error) bool {
	c := state.PowerOnSettled{Term: p.fencing.Number, NodeID: p.id, Feed: feed}
	switch {
	case errors.Is(failure, fence.ErrMayRunElsewhere):
		failure = nil
		p.log.Warn("guest is not started, since it may run on another host", "method", feed.Method, "device", feed.Device)
	case failure != nil:
		c.Failure = failure.Error()
		p.log.Error("node is fenced but not switched on, will retry", "method", feed.Method, "device", feed.Device, "err", failure)
	default:
		p.log.Info("node switched on", "method", feed.Method, "device", feed.Device)
	}
	return p.fencing.doOrRefuse(ctx, c, p.id) == nil && failure == nil
}

// ManualCommand returns the command that records a fence by hand, with the power-on that it has left undone.
func (f *Fencing) ManualCommand(node string, manual member.ManualFence) state.FenceManual {
	c := state.FenceManual{Node: node, ManualFence: manual}
	if !f.devices.defersPowerOn() {
		return c
	}

	report := fence.Report{Node: node, Fenced: manual.Fenced}
	for _, a := range manual.Attempts {
		report.Attempts = append(report.Attempts, fence.Attempt{
			Method: a.Method, Device: a.Device, Action: fence.ActionOf(a.Agent), Outcome: fence.Outcome(a.Outcome), Late: a.Late,
		})
		if manual.Fenced {
			report.Method = a.Method // the round has ended with the method that succeeded
		}
		if a.Late {
			c.NotBefore = f.Clock() + f.Cluster().Lock.FenceSettleTime.Milliseconds()
		}
	}
	plan, _ := f.Cluster().FencePlan(node)
	plan = f.devices.Refine(plan)
	c.PowerOn = feedsOf(plan.LeftOff(report))
	if manual.Fenced {
		c.StayOff = f.devices.stayOff(plan, node, report.Method)
	}
	return c
}
