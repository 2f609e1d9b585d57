package fence

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Rehearse implements Rehearser.
func (r *Runner) Rehearse(ctx context.Context, plan Plan, seen func(Sighting)) error {
	rd := &round{runner: r, plan: plan, report: &Report{}, hooks: Hooks{Seen: seen}, rehearsal: true}
	asked := map[Outlet]bool{}
	for _, m := range plan.Methods {
		for _, s := range m.Steps {
			if !s.cuts() || s.Command || asked[s.Outlet()] || KindOf(s.Agent) == KindOperator {
				continue
			}
			asked[s.Outlet()] = true
			rd.rehearseStep(ctx, m.Name, s)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// Reopen implements Rehearser.
func (r *Runner) Reopen(ctx context.Context, plan Plan, o Outlet) error {
	plan = r.classified(ctx, plan, o.Device)
	rd := &round{runner: r, plan: plan, report: &Report{}, powerOn: true}
	if plan.MayReopen != nil {
		rd.hooks.Begin = func(ctx context.Context, _ Attempt) (Permit, error) { return plan.MayReopen(ctx) }
	}
	for _, m := range plan.Methods {
		for _, s := range m.Steps {
			if s.Outlet() != o || !s.reopens() {
				continue
			}
			a := rd.runAgent(ctx, m.Name, s, actionOn, nil)
			rd.recordAttempt(a)
			if !a.Outcome.OK() {
				return errors.New(a.String())
			}
			if power := rd.readPower(ctx, m.Name, s); power != PowerOn {
				return fmt.Errorf("outlet %v was switched on and reports %s", o, power)
			}
			return nil
		}
	}
	return fmt.Errorf("%w: node %s has no outlet %v that can be switched on", ErrPlan, plan.Node, o)
}

// rehearseStep asks the outlet of a step for its power and passes the answer to the
// Seen hook, unless ctx ends first. An agent without a status action is asked
// whether its device answers.
func (rd *round) rehearseStep(ctx context.Context, method string, s Step) {
	start := time.Now()
	can, a := rd.canAsk(ctx, method, s)
	if can {
		a = rd.runAgent(ctx, method, s, actionStatus, nil)
		if ctx.Err() == nil {
			rd.reportPower(a, s, false)
		}
		return
	}

	var m Metadata
	if a.Outcome.OK() {
		m, a = rd.readMetadata(ctx, method, s)
	}
	x := Sighting{Node: rd.plan.Node, Method: method, Agent: s.Agent, Outlet: s.Outlet(), Power: PowerAnswers, Start: start}
	switch {
	case !a.Outcome.OK():
		x.Power = PowerNone
		x.Reason = fmt.Sprintf("%s: %s", a.Outcome, a.Reason)
	case m.has(actionMonitor):
		if a := rd.runAgent(ctx, method, s, actionMonitor, nil); !a.Outcome.OK() {
			x.Power = PowerNone
			x.Reason = fmt.Sprintf("%s: %s", a.Outcome, a.Reason)
		}
	default:
		x.Reason = "it has neither a status nor a monitor action: it cannot be asked"
	}
	x.Duration = time.Since(start)
	if ctx.Err() == nil {
		rd.hooks.seen(x)
	}
}
