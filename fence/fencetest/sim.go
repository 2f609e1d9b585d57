// Package fencetest is a power switch for tests: a fence.Fencer without agents,
// processes or devices, whose behaviour is set per node. It uses no clock but that of
// package time, so it works inside synctest bubbles.
package fencetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
)

// Behaviour says how the switch fences a node. The fields combine: first Delay passes,
// then Hang, Fail and Lie apply in this order. The zero value cuts the power at once.
type Behaviour struct {
	// Delay passes before anything else happens.
	Delay time.Duration
	// Hang makes the call wait until its context ends.
	Hang bool
	// Fail is how many calls fail before one succeeds; negative means all.
	Fail int
	// Lie makes the call report success without cutting the power.
	Lie bool
	// Late marks failed and cancelled attempts as late, as a real agent's are.
	Late bool
	// Power is the power that the outlet reports; empty means on.
	Power fence.Power
	// Access: the switch cuts off the access to the storage only, and reports off until it
	// is reopened.
	Access bool
	// Lands: an off that is cancelled during Delay takes effect at its end nevertheless.
	Lands bool
	// OnDelay passes before an on takes effect, and OnFails makes it fail.
	OnDelay time.Duration
	OnFails bool
}

// Call is one call of Fence.
type Call struct {
	// Plan is what the call was asked to run.
	Plan fence.Plan
	// Start is when it began.
	Start time.Time
	// Done is set once it has returned; Dur, Err and Cut are not valid before.
	Done bool
	// Dur is how long it took.
	Dur time.Duration
	// Err is what it returned.
	Err error
	// Cut reports whether the power was cut.
	Cut bool
}

// Switch is a simulated power switch. The zero value succeeds for every node at
// once. All methods may be called at any time from any goroutine.
type Switch struct {
	// PowerOff, if set, is called when the power of a node is cut, before Fence
	// returns nil, from the goroutine that called Fence and without any lock
	// held. It must not change while the switch is in use.
	PowerOff func(node string)
	// PoweredOn is the same for an on. Without it the test starts machines itself, and an on does nothing.
	PoweredOn func(node string)

	mu        sync.Mutex
	behaviour map[string]Behaviour
	calls     []*Call
	asked     map[string]int
	off       map[string]bool
}

var (
	_ fence.Fencer    = (*Switch)(nil)
	_ fence.Rehearser = (*Switch)(nil)
)

// Plan returns a valid plan for node with one method, "sim", of one step, for
// tests that do not care what a plan says.
func Plan(node string) fence.Plan {
	return fence.Plan{Node: node, Methods: []fence.Method{{
		Name: "sim",
		Steps: []fence.Step{{
			Device: "sim", Agent: "fence_sim",
			Params: []fence.Param{{Key: "action", Value: "off"}, {Key: "plug", Value: node}},
		}},
	}}}
}

// Set sets the behaviour for node from the next call on.
func (s *Switch) Set(node string, b Behaviour) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.behaviour == nil {
		s.behaviour = make(map[string]Behaviour)
	}
	s.behaviour[node] = b
}

// Behaviour returns what Set has set for node.
func (s *Switch) Behaviour(node string) Behaviour {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.behaviour[node]
}

// Calls returns copies of all calls so far, running ones included, in the order in
// which they began.
func (s *Switch) Calls() []Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := make([]Call, 0, len(s.calls))
	for _, c := range s.calls {
		calls = append(calls, *c)
	}
	return calls
}

// CallsFor returns copies of the calls for one node, in the order in which they began.
func (s *Switch) CallsFor(node string) []Call {
	return slices.DeleteFunc(s.Calls(), func(c Call) bool { return c.Plan.Node != node })
}

// Fence implements fence.Fencer. Like the real one it refuses unusable plans,
// tries the methods in order and reports one attempt for each that it tried: a
// failing call fails them all, a successful one succeeds with the first.
func (s *Switch) Fence(ctx context.Context, plan fence.Plan, hooks fence.Hooks) error {
	call := &Call{Plan: plan, Start: time.Now()}
	s.mu.Lock()
	s.calls = append(s.calls, call)
	s.mu.Unlock()

	cut, err := s.run(ctx, call, hooks)

	s.mu.Lock()
	defer s.mu.Unlock()
	call.Done = true
	call.Dur = time.Since(call.Start)
	call.Err = err
	call.Cut = cut
	return err
}

// run carries out one call and reports whether it cut the power.
func (s *Switch) run(ctx context.Context, call *Call, hooks fence.Hooks) (cut bool, err error) {
	plan := call.Plan
	if err := plan.Validate(); err != nil {
		return false, err
	}
	notFenced := func(why error) error { return fmt.Errorf("node %s: %w: %w", plan.Node, fence.ErrNotFenced, why) }

	// Unlike the real one, the switch asks for the first step only.
	if refused, ok := s.mayBegin(ctx, call, hooks); !ok {
		reportEnd(hooks, refused)
		return false, notFenced(errors.New(refused.Reason))
	}

	b := s.takeBehaviour(plan.Node)
	lands := time.Now().Add(b.Delay)
	if err := wait(ctx, b); err != nil {
		if b.Lands {
			time.AfterFunc(time.Until(lands), func() { s.Cut(plan.Node) })
		}
		reportEnd(hooks, attempt(call, 0, fence.OutcomeCancelled, err.Error(), b.Late))
		return false, notFenced(err)
	}
	if b.Fail != 0 {
		for i := range plan.Methods {
			reportEnd(hooks, attempt(call, i, fence.OutcomeFailed, "told to fail", b.Late))
		}
		return false, notFenced(errors.New("told to fail"))
	}

	if !b.Lie {
		s.Cut(plan.Node)
	}
	reportEnd(hooks, attempt(call, 0, fence.OutcomeOK, "", false))
	if b.Access {
		s.setPower(plan.Node, fence.PowerOff)
		if step := plan.Methods[0].Steps[0]; hooks.Seen != nil {
			hooks.Seen(fence.Sighting{
				Node: plan.Node, Method: plan.Methods[0].Name, Agent: step.Agent, Outlet: step.Outlet(), Power: fence.PowerOff, Cut: true, Start: time.Now(),
			})
		}
	}
	if hooks.Confirm != nil {
		if err := hooks.Confirm(ctx, plan.Methods[0]); err != nil {
			reportEnd(hooks, attempt(call, 0, fence.OutcomeNotBelieved, err.Error(), false))
			return !b.Lie, notFenced(err)
		}
	}
	if feeds := plan.Feeds(); len(feeds) > 0 && s.PoweredOn != nil && !hooks.DeferPowerOn {
		_ = s.switchOn(ctx, onAttempt(plan, feeds[0]), hooks) // the node is fenced even if it stays off
	}
	return !b.Lie, nil
}

// mayBegin asks the hooks whether the first step of the plan may be run and its outlet
// is trusted. If not, it returns false and the attempt that says why.
func (s *Switch) mayBegin(ctx context.Context, call *Call, hooks fence.Hooks) (fence.Attempt, bool) {
	step := call.Plan.Methods[0].Steps[0]
	s.mu.Lock()
	power := s.behaviour[call.Plan.Node].Power
	s.mu.Unlock()

	if call.Plan.Methods[0].Refuted {
		return attempt(call, 0, fence.OutcomeNotBelieved, fence.RefutedText(call.Plan.Node), false), false
	}
	if why := step.Void(); why != "" {
		return attempt(call, 0, fence.OutcomeRefused, why, false), false
	}
	if hooks.Trust != nil {
		trust := hooks.Trust(step.Outlet())
		if trust == fence.TrustWrong || trust == fence.TrustUnknown && power == fence.PowerOff {
			return attempt(call, 0, fence.OutcomeNotBelieved, "it may be another machine's", false), false
		}
	}
	if err := begin(ctx, hooks, attempt(call, 0, "", "", false)); err != nil {
		return attempt(call, 0, fence.OutcomeNotStarted, err.Error(), false), false
	}
	return fence.Attempt{}, true
}

// reportEnd passes an attempt to the End hook.
func reportEnd(hooks fence.Hooks, a fence.Attempt) {
	if hooks.End != nil {
		hooks.End(a)
	}
}

// Rehearse implements fence.Rehearser: each step of the plan is an outlet that reports
// the power of the node's behaviour.
func (s *Switch) Rehearse(ctx context.Context, plan fence.Plan, seen func(fence.Sighting)) error {
	s.mu.Lock()
	power := cmp.Or(s.behaviour[plan.Node].Power, fence.PowerOn)
	if s.asked == nil {
		s.asked = map[string]int{}
	}
	s.asked[plan.Node]++
	s.mu.Unlock()

	for _, m := range plan.Methods {
		for _, step := range m.Steps {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			x := fence.Sighting{
				Node: plan.Node, Method: m.Name, Agent: step.Agent, Outlet: step.Outlet(), Power: power, Start: time.Now(),
			}
			if power == fence.PowerNone {
				x.Reason = "told not to answer"
			}
			x.Answered = power == fence.PowerOn && plan.LoggedIn && plan.NeedsAnswer(x.Outlet)
			if x.Answered {
				if err := permitted(ctx, plan.MayPing); err != nil {
					x.Power, x.Answered, x.Reason = fence.PowerNone, false, err.Error()
				}
			}
			if step.Kind() == fence.KindWatchdog && plan.LoggedIn && plan.Watchdog == 0 {
				x.Power, x.Reason = fence.PowerNone, "no armed watchdog"
			}
			if step.Kind() == fence.KindWatchdog && plan.WatchdogWithdrawn {
				x.Power, x.Reason = fence.PowerUntested, "withdrawn watchdog"
			}
			seen(x)
		}
	}
	return nil
}

// Reopen implements fence.Rehearser.
func (s *Switch) Reopen(ctx context.Context, plan fence.Plan, _ fence.Outlet) error {
	if err := permitted(ctx, plan.MayReopen); err != nil {
		return err
	}
	s.setPower(plan.Node, fence.PowerOn)
	return nil
}

// setPower changes what the outlet of a node reports.
func (s *Switch) setPower(node string, power fence.Power) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.behaviour[node]
	b.Power = power
	s.behaviour[node] = b
}

// Asked returns how often Rehearse was called for a node.
func (s *Switch) Asked(node string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked[node]
}

// takeBehaviour returns the behaviour for a call that begins now. A call that is to
// fail is taken off the number of failing calls.
func (s *Switch) takeBehaviour(node string) Behaviour {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.behaviour[node]
	if b.Fail > 0 && !b.Hang {
		counted := b
		counted.Fail--
		s.behaviour[node] = counted
	}
	return b
}

// wait waits for the delay, or until ctx ends if the call is to hang. The error is the
// cause of ctx.
func wait(ctx context.Context, b Behaviour) error {
	if b.Delay > 0 {
		timing.Sleep(ctx, b.Delay)
	}
	if b.Hang {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return nil
}

// attempt returns how a method of the call's plan ended.
func attempt(call *Call, method int, o fence.Outcome, reason string, late bool) fence.Attempt {
	m := call.Plan.Methods[method]
	a := fence.Attempt{
		Node: call.Plan.Node, Method: m.Name, Device: m.Steps[0].Device, Agent: m.Steps[0].Agent,
		Action: m.Steps[0].Action(), Start: call.Start, Duration: time.Since(call.Start),
		Outcome: o, ExitCode: -1, Reason: reason, Late: late,
	}
	switch o {
	case fence.OutcomeOK:
		a.ExitCode = 0
	case fence.OutcomeFailed:
		a.ExitCode = 1
	}
	return a
}
