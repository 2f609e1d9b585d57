package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Feed names the steps of one method that switch a node on by one device.
type Feed struct{ Method, Device string }

// PowerSwitcher is a Fencer that honours Hooks.DeferPowerOn.
type PowerSwitcher interface {
	// PowerOn runs the steps of a feed, and returns nil if all have succeeded. Hooks.Begin is called before each
	// of them. With askFirst an outlet that has a status action is switched only if it reports off. The error
	// wraps ErrPlan if the plan has no such feed.
	PowerOn(ctx context.Context, plan Plan, feed Feed, askFirst bool, hooks Hooks) error
}

var _ PowerSwitcher = (*Runner)(nil)

// powersOn reports whether the step is a power-on that may be sent after the node's locks have moved.
func (s Step) powersOn() bool {
	return s.Action() == actionOn && s.MayPowerOn()
}

// cutsPower reports whether the step leaves the machine without power until it is switched on.
func (s Step) cutsPower() bool { return s.cuts() && s.MayPowerOn() }

// Feeds returns the feeds in the order in which they are switched on. Later methods come first: they are the
// ones that worked, and the BMC of an earlier one may have no power before its PDU is on.
func (p Plan) Feeds() []Feed {
	var feeds []Feed
	for _, m := range slices.Backward(p.Methods) {
		for _, s := range m.Expand() {
			if f := (Feed{m.Name, s.Device}); s.powersOn() && !slices.Contains(feeds, f) {
				feeds = append(feeds, f)
			}
		}
	}
	return feeds
}

// OwedAfter returns the feeds that have to switch the node on once a method has sent an off to one of its
// devices: that one, and those that the method uses only to switch on. A device that the method has not
// reached is not among them, since its outlet may have been rejected as another machine's.
func (p Plan) OwedAfter(method, device string) []Feed {
	steps := p.expanded(method)
	var feeds []Feed
	for _, f := range p.Feeds() {
		cuts := slices.ContainsFunc(steps, func(s Step) bool { return s.Device == f.Device && s.cuts() })
		if f.Method == method && (f.Device == device || !cuts) {
			feeds = append(feeds, f)
		}
	}
	return feeds
}

// StayOff returns the methods that must not switch the node on after another one, or with "" none, has proved
// the fence. A hypervisor would resume a machine that is only suspended. And if the method of the proof is meant
// to leave the machine off, no other one may undo that. A method of the owed feeds that has left the plan
// may have been a hypervisor's, and may come back.
func (p Plan) StayOff(proof string, owed ...Feed) []string {
	proved := p.expanded(proof)
	leavesOff := slices.ContainsFunc(proved, Step.cutsPower) && !slices.ContainsFunc(proved, Step.powersOn)
	var methods []string
	for _, m := range p.Methods {
		resumes := slices.ContainsFunc(m.Steps, func(s Step) bool { return s.Kind() == KindHypervisor })
		if m.Name != proof && (leavesOff || resumes) {
			methods = append(methods, m.Name)
		}
	}
	for _, f := range owed {
		if p.expanded(f.Method) == nil && !slices.Contains(methods, f.Method) {
			methods = append(methods, f.Method)
		}
	}
	return methods
}

// LeftOff returns the feeds that a round may have switched off and has not switched on again, without those
// that must stay off.
func (p Plan) LeftOff(r Report) []Feed {
	var feeds []Feed
	for _, a := range r.Attempts {
		switch {
		case a.Action == actionOff && (a.Outcome.OK() || a.Late):
			feeds = append(feeds, p.OwedAfter(a.Method, a.Device)...)
		case a.Action == actionOn && a.Outcome.OK():
			feeds = slices.DeleteFunc(feeds, func(f Feed) bool { return f == Feed{a.Method, a.Device} })
		}
	}
	stayOff := p.StayOff(r.Method)
	return slices.DeleteFunc(p.Feeds(), func(f Feed) bool { return !slices.Contains(feeds, f) || slices.Contains(stayOff, f.Method) })
}

// CutsPower reports whether an off of the given outlet leaves the node without power.
func (p Plan) CutsPower(o Outlet) bool {
	return slices.ContainsFunc(p.Methods, func(m Method) bool {
		return slices.ContainsFunc(m.Steps, func(s Step) bool { return s.cutsPower() && s.Outlet() == o })
	})
}

// PowerOnTimeout returns the longest timeout of the steps of a feed.
func (p Plan) PowerOnTimeout(f Feed) (longest time.Duration) {
	for _, s := range p.expanded(f.Method) {
		if s.Device == f.Device && s.powersOn() {
			longest = max(longest, cmp.Or(s.Timeout, defaultTimeout))
		}
	}
	return longest
}

// expanded returns the steps of a method in the order of Expand, nil if there is no such method.
func (p Plan) expanded(method string) []Step {
	for _, m := range p.Methods {
		if m.Name == method {
			return m.Expand()
		}
	}
	return nil
}

// PowerOn implements PowerSwitcher.
func (r *Runner) PowerOn(ctx context.Context, plan Plan, feed Feed, askFirst bool, hooks Hooks) error {
	if !slices.Contains(plan.Feeds(), feed) {
		return fmt.Errorf("%w: method %s of node %s does not switch it on by device %s", ErrPlan, feed.Method, plan.Node, feed.Device)
	}
	rd := &round{runner: r, plan: plan, report: &Report{}, hooks: hooks, powerOn: true}
	var errs []error
	// The metadata, which this server may not have read yet, can show that the device is a fabric or only resets.
	for _, s := range r.classified(ctx, plan, feed.Device).expanded(feed.Method) {
		if s.Device == feed.Device && s.powersOn() {
			errs = append(errs, rd.powerOnStep(ctx, feed.Method, s, askFirst))
		}
	}
	return errors.Join(errs...)
}

// powerOnStep runs one step of a feed. A device that does not answer a status is sent nothing: an on that
// fails may still take effect, and the node's next fence would have to wait for it. Nor is an unknown agent
// that does not answer when it is asked for its metadata.
func (rd *round) powerOnStep(ctx context.Context, method string, s Step, askFirst bool) error {
	if s.MayMissGuest() && !rd.plan.StillOff {
		rd.readPower(ctx, method, s.withAction(actionOff)) // so that the status can say if the guest is off
		return ErrMayRunElsewhere
	}
	if _, described := rd.runner.recall(s.Agent); askFirst || s.unclassified() && !described {
		outlet := s.withAction(actionOff) // only what cuts has an outlet
		can, a := rd.canAsk(ctx, method, outlet)
		if !rd.runner.refine(Method{Steps: []Step{s}}).Steps[0].powersOn() {
			return nil // the metadata has come only now
		}
		if can {
			a = rd.runAgent(ctx, method, outlet, actionStatus, nil)
			switch rd.reportPower(a, outlet, false) {
			case PowerOn:
				return nil
			case PowerOff:
				a.requireOff()
			}
		}
		if !a.Outcome.OK() {
			return errors.New(a.String())
		}
	}

	a := rd.runAgent(ctx, method, s, actionOn, nil)
	rd.recordAttempt(a)
	if !a.Outcome.OK() {
		return errors.New(a.String())
	}
	return nil
}
