package fence

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"
)

// Rehearse implements Rehearser.
func (r *Runner) Rehearse(ctx context.Context, plan Plan, seen func(Sighting)) error {
	rd := &round{runner: r, plan: plan, report: &Report{}, rehearsal: true}
	hooks := Hooks{Seen: seen}
	asked := map[Outlet]bool{}
	for _, m := range plan.Methods {
		for _, s := range m.Steps {
			if !s.isRehearsed() || asked[s.Outlet()] {
				continue
			}
			asked[s.Outlet()] = true
			start := time.Now()
			x := rd.rehearseStep(ctx, m.Name, s)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			x.Node, x.Method, x.Agent, x.Outlet = plan.Node, m.Name, s.Agent, s.Outlet()
			if x.Start.IsZero() {
				x.Start, x.Duration = start, time.Since(start)
			}
			hooks.seen(x)
		}
	}
	return nil
}

func (s Step) isRehearsed() bool { return s.cuts() || s.rule().evidence == byNothing }

// Rehearsed returns the steps that a rehearsal tests, one for each outlet.
func (p Plan) Rehearsed() (steps []Step) {
	listed := map[Outlet]bool{}
	for _, m := range p.Methods {
		for _, s := range m.Steps {
			if o := s.Outlet(); s.isRehearsed() && !listed[o] {
				steps, listed[o] = append(steps, s), true
			}
		}
	}
	return steps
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

func untested(why string) Sighting { return Sighting{Power: PowerUntested, Reason: why} }

func faulty(why string) Sighting { return Sighting{Power: PowerNone, Reason: why} }

// rehearseStep tests what can be tested of a step without switching anything. It sets the power and the
// reason of the result, which means nothing if ctx has ended.
func (rd *round) rehearseStep(ctx context.Context, method string, s Step) Sighting {
	switch flaw, remedy := rd.unwrapped(ctx, method, s).Flaw(); {
	case flaw != "":
		return faulty(flaw + ": " + remedy)
	case s.rule().evidence == byOperator:
		return untested("an operator has to switch the machine off")
	case s.Command:
		if err := rd.runner.Installed(s.Agent); err != nil {
			return faulty(err.Error())
		}
		return untested("fence_command cannot be run without fencing")
	case s.needsWatchdog() && rd.plan.WatchdogWithdrawn:
		return untested("the node has suspended its watchdog for a pause of fencing")
	case s.needsWatchdog() && rd.plan.LoggedIn && rd.plan.Watchdog <= 0:
		return faulty("the node has reported no armed watchdog that proves a fence: set watchdog, without watchdog_feed_idle, in its gulm_noded.toml, and see the log of gulm_noded")
	}

	mode, _ := s.verifyMode()
	probe := s
	if mode != verifyAuto {
		probe.Timeout = rd.describeLimit(s)
	}
	m, a := rd.describe(ctx, method, probe)
	if a.crashed(mode) {
		return faulty("the agent cannot run: " + a.why())
	}

	s = rd.runner.refine(Method{Steps: []Step{s}}).Steps[0]
	switch {
	case s.needsWatchdog() && rd.plan.LoggedIn:
		return Sighting{Power: PowerAnswers, Reason: fmt.Sprintf("the node's watchdog is armed, with a timeout of %v", rd.plan.Watchdog)}
	case s.needsWatchdog():
		return untested("only a node that is logged in reports its watchdog")
	case s.Kind() == KindWait:
		return untested("only a crashed kernel sends the message") // its monitor action looks at this server's kernel
	case s.Kind() == KindAsk:
		return untested("the agent runs, but its check is made only in a fence")
	}

	var x Sighting
	hold := rd.runner.whenIdle
	if rd.plan.Urgent {
		hold = rd.runner.asFence
	}
	_ = hold(ctx, s.resource(rd.plan.Node, m), func(ctx context.Context) { // the caller looks at ctx
		x = rd.askDevice(ctx, method, s, m)
	})
	if x.Power == PowerUntested && len(m.Actions) == 0 && !a.Outcome.OK() {
		x.Reason += " (metadata: " + a.why() + ")"
	}
	return x
}

// askDevice asks the outlet of a step for its power, or else whether its device answers. An agent without
// metadata is not asked: it may know no other action than a fence.
func (rd *round) askDevice(ctx context.Context, method string, s Step, m Metadata) Sighting {
	switch mode, _ := s.verifyMode(); {
	case s.isSBD():
		return rd.rehearseSBD(ctx, method, s, m)
	case s.hasOutlet() && (mode == verifyYes || m.has(actionStatus)):
		a := rd.runAgent(ctx, method, s, actionStatus, nil)
		if ctx.Err() != nil {
			return Sighting{}
		}
		x := Sighting{Power: rd.reportPower(a, s, false), Start: a.Start, Duration: a.Duration}
		if x.Power == PowerNone {
			x.Reason = a.why()
		}
		return x
	case m.has(actionMonitor):
		if a := rd.runAgent(ctx, method, s, actionMonitor, nil); !a.Outcome.OK() {
			return faulty(a.why())
		}
		return Sighting{Power: PowerAnswers}
	}
	return untested("the agent lists neither a status nor a monitor action")
}

var (
	// crash matches what interpreters and the dynamic linker print for a program that cannot run.
	crash = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`Traceback \(most recent|(?m:^\w+(Error|Exception)\b)|(?i:syntax error)|: (command )?not found|Can't locate |` +
			`compilation aborted|error while loading shared|(?m:^panic: )|Segmentation fault`)
	})
	// rejection matches what an agent without metadata prints for that action, which comes without parameters.
	rejection = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)metadata|usage|action|option|operation|argument|parameter|required|you have to|` +
			`(no|missing) (ip|address|host|login|user|passw|plug|port|node)`)
	})
)

// crashed reports whether a run for metadata shows that the agent cannot work at all. An old or a site's own agent
// rejects that action with exit status 1 or 2, silently or with a complaint about its input. With verify set, the
// configuration says that the agent may not know it.
func (a Attempt) crashed(mode verifyMode) bool {
	const cannotExecute = 126 // and what shells report above it: not found, signals
	switch {
	case a.Outcome.OK():
		return false
	case a.Outcome == OutcomeNotStarted, a.Outcome == OutcomeSignalled, crash().MatchString(a.Tail):
		return true
	case a.ExitCode >= cannotExecute && !rejection().MatchString(a.Tail):
		return true
	case mode != verifyAuto:
		return false
	case a.Outcome != OutcomeFailed:
		return true
	case a.Tail == "":
		return a.ExitCode > 2
	}
	return !rejection().MatchString(a.Tail)
}

// Prerequisites returns the plan with only those steps that depend on the node itself: SBD and its watchdog.
// They have to be tested for each incarnation.
func (p Plan) Prerequisites() Plan {
	var methods []Method
	for _, m := range p.Methods {
		m.Steps = slices.DeleteFunc(slices.Clone(m.Steps), func(s Step) bool { return !s.cuts() || !s.isSBD() && !s.needsWatchdog() })
		if len(m.Steps) > 0 {
			methods = append(methods, m)
		}
	}
	p.Methods = methods
	return p
}

// NeedsAnswer reports whether an outlet is an SBD slot, which is trusted only while the node's sbd has answered
// in the present incarnation.
func (p Plan) NeedsAnswer(o Outlet) bool {
	return slices.ContainsFunc(p.Methods, func(m Method) bool {
		return slices.ContainsFunc(m.Steps, func(s Step) bool { return s.isSBD() && s.Outlet() == o })
	})
}
