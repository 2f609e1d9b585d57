package fence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/proto/text"
)

// round is one pass over the methods of a plan, for a fence or a rehearsal.
type round struct {
	runner *Runner
	plan   Plan
	report *Report
	hooks  Hooks
	silent map[string]description // agents that printed no metadata in this round
	// rehearsal: runAgent is called with the device held; see Runner.whenIdle.
	rehearsal bool
	// powerOn: the round comes after the fence, and an on is announced and may be late like an off.
	powerOn bool
	// reportedOn is the outlet of the last status action, if that has said on and no off has followed.
	reportedOn Outlet
	// offNotes is the value of EnvOffs while a program of the site runs, else empty.
	offNotes string
}

// runMethod runs the steps of one method in order and stops at the first that
// fails. All that were switched off are checked together, after the last of them and
// before anything is switched on: only then were all feeds of the node without power at
// once. After that the node is fenced, even if it cannot be switched on again.
func (rd *round) runMethod(ctx context.Context, m Method) error {
	if err := m.Validate(rd.plan.Node); err != nil {
		rd.recordAttempt(rd.notRun(m.Name, Step{}, OutcomeRefused, err.Error()))
		return fmt.Errorf("method %s: %w", m.Name, err)
	}

	// One unfit step refuses the whole method before anything is touched.
	m = rd.classify(ctx, m)
	steps := m.Expand()
	if m.Refuted {
		return rd.conclude(rd.notRun(m.Name, steps[0], OutcomeNotBelieved, RefutedText(rd.plan.Node)))
	}
	for _, s := range steps {
		if a, unfit := rd.refuseUnfit(m.Name, rd.unwrapped(ctx, m.Name, s)); unfit {
			return rd.conclude(a)
		}
		if s.cuts() && rd.waitsInVain(steps) {
			return rd.conclude(rd.notRun(m.Name, s, OutcomeMayBeSuspended, fmt.Sprintf(
				"the hypervisor reported node %s as off and has not started it, and waiting does not reset a suspended machine", rd.plan.Node)))
		}
	}

	first := slices.IndexFunc(steps, func(s Step) bool { return s.Action() == actionOn })
	if first < 0 {
		first = len(steps)
	}
	if err := rd.prepareFeeds(ctx, m.Name, steps[:first]); err != nil {
		return err
	}
	for _, s := range steps[:first] {
		if err := rd.runStep(ctx, m.Name, s); err != nil {
			return err
		}
	}
	if err := rd.checkOff(ctx, m.Name, steps[:first]); err != nil {
		return err
	}
	if rd.hooks.Confirm != nil {
		if err := rd.hooks.Confirm(ctx, rd.runner.refine(m)); err != nil {
			return rd.conclude(rd.notRun(m.Name, steps[0], OutcomeNotBelieved, err.Error()))
		}
	}
	// The check may have read metadata that was not to be had before.
	for _, s := range rd.runner.refine(m).Expand() {
		if s.Action() == actionOn && !rd.hooks.DeferPowerOn {
			rd.switchOn(ctx, m.Name, s)
		}
	}
	return nil
}

// refuseUnfit returns true, and the attempt that says why, for a step whose success
// could prove nothing about this node.
func (rd *round) refuseUnfit(method string, s Step) (Attempt, bool) {
	switch {
	case s.Void() != "":
		return rd.notRun(method, s, OutcomeRefused, s.Void()), true
	case !s.cuts():
		return Attempt{}, false
	case s.rule().evidence == byOperator:
		return rd.notRun(method, s, OutcomeOperator, fmt.Sprintf(
			"switch the machine off, then run gulm_tool ack %s", text.Operands(rd.plan.Node))), true
	case s.needsWatchdog() && rd.plan.Watchdog <= 0:
		return rd.notRun(method, s, OutcomeRefused, fmt.Sprintf(
			"node %s has reported no armed watchdog, or may still feed it (after a pause of fencing, during possible log loss, or with watchdog_feed_idle), "+
				"so waiting for it proves nothing", rd.plan.Node)), true
	case s.skipsPlugs():
		text, remedy := s.Flaw()
		return rd.notRun(method, s, OutcomeRefused, text+": "+remedy), true
	case s.hasOutlet() && rd.hooks.trust(s.Outlet()) == TrustWrong:
		return rd.notRun(method, s, OutcomeNotBelieved, fmt.Sprintf(
			"outlet %v reported off while node %s lived, so it is another machine's, or not the node's only feed: correct fence.ccs or the cabling, then test the devices",
			s.Outlet(), rd.plan.Node)), true
	}
	return Attempt{}, false
}

// notRun returns the attempt of a step whose agent is not run.
func (rd *round) notRun(method string, s Step, o Outcome, reason string) Attempt {
	a := Attempt{
		Node: rd.plan.Node, Method: method, Device: s.Device, Agent: s.Agent,
		Start: time.Now(), ExitCode: -1, Outcome: o, Reason: reason,
	}
	if s.Agent != "" {
		a.Action = s.Action()
	}
	return a
}

// conclude records an attempt, and returns it as an error unless it has succeeded.
func (rd *round) conclude(a Attempt) error {
	rd.recordAttempt(a)
	if !a.Outcome.OK() {
		return errors.New(a.String())
	}
	return nil
}

// switchOn switches one feed of a fenced node on again. A failure is recorded and
// changes nothing about the fence.
func (rd *round) switchOn(ctx context.Context, method string, s Step) {
	a := rd.runAgent(ctx, method, s, s.Action(), nil)
	rd.recordAttempt(a)
	if !a.Outcome.OK() {
		rd.runner.log().Warn("node is fenced but stays off, switch it on manually",
			"node", rd.plan.Node, "method", method, "device", s.Device, "agent", s.Agent, "err", a.Reason)
	}
}

// checkOff asks the outlets of the given steps whether they are off. The error says
// which one is not, or gave no answer.
func (rd *round) checkOff(ctx context.Context, method string, steps []Step) error {
	for _, s := range steps {
		can, a := rd.canAsk(ctx, method, s)
		if !a.Outcome.OK() {
			a.Reason += "; an off is checked by default: if the agent has no metadata, set verify = \"no\" for device " + s.Device
			return rd.conclude(a)
		}
		if !can && s.hasOutlet() {
			rd.runner.log().Warn("off not checked: agent has no status action", "node", rd.plan.Node, "method", method, "device", s.Device, "agent", s.Agent)
		}
		if !can {
			continue
		}

		a = rd.runAgent(ctx, method, s, actionStatus, nil)
		rd.reportPower(a, s, s.reopens())
		a.requireOff()
		a.Late = a.Late || a.Outcome == OutcomeUnknown // the device may still execute the off
		if a.Outcome == OutcomeUnknown && s.rule().evidence == byChange {
			a.Outcome, rd.plan.MayBeSuspended = OutcomeMayBeSuspended, true
		}
		if err := rd.conclude(a); err != nil {
			return err
		}
	}
	return nil
}

// exitOff is the exit status of a status action that found the plug off.
const exitOff = 2

// requireOff turns the end of a status action into the outcome of a check: success
// if the plug is off.
func (a *Attempt) requireOff() {
	switch {
	case a.Outcome == OutcomeOK:
		a.fail(OutcomeStillOn, "the agent reported success but its status action says that the plug is on")
		a.Late = true
	case a.Outcome == OutcomeFailed && a.ExitCode == exitOff:
		a.Outcome = OutcomeOK
		a.Reason = ""
	}
}

// reportPower passes the end of a status action to the log and to the Seen hook, and
// returns the power that the outlet reported. cut says that the fence has just cut the
// node's access by this outlet, if it is off.
func (rd *round) reportPower(a Attempt, s Step, cut bool) Power {
	x := Sighting{
		Node: rd.plan.Node, Method: a.Method, Agent: a.Agent, Outlet: s.Outlet(),
		Power: PowerNone, Start: a.Start, Duration: a.Duration,
	}
	rd.reportedOn = Outlet{}
	switch {
	case a.Outcome == OutcomeOK:
		x.Power, rd.reportedOn = PowerOn, x.Outlet
	case a.Outcome == OutcomeFailed && a.ExitCode == exitOff:
		x.Power = PowerOff
		x.Cut = cut
	default:
		x.Reason = a.why()
	}

	rd.runner.log().Info("outlet asked", "node", x.Node, "method", x.Method, "device", x.Outlet.Device, "agent", x.Agent,
		"outlet", x.Outlet.String(), "outcome", string(x.Power), "dur", x.Duration, "err", x.Reason)
	rd.hooks.seen(x)
	return x.Power
}

// readPower asks the outlet of a step for its power. It returns PowerNone if the
// agent cannot be asked or did not answer.
func (rd *round) readPower(ctx context.Context, method string, s Step) Power {
	power, _ := rd.askPower(ctx, method, s)
	return power
}

// askPower is readPower, and also returns the attempt. That has succeeded if the agent has no status action.
func (rd *round) askPower(ctx context.Context, method string, s Step) (Power, Attempt) {
	can, a := rd.canAsk(ctx, method, s)
	if !can {
		return PowerNone, a
	}
	a = rd.runAgent(ctx, method, s, actionStatus, nil)
	return rd.reportPower(a, s, false), a
}

// canAsk reports whether the outlet of a step can be asked for its power. The attempt
// has failed if that is not known: the agent may have a status action, but did not
// answer when it was asked for its metadata.
func (rd *round) canAsk(ctx context.Context, method string, s Step) (can bool, a Attempt) {
	answered := Attempt{Outcome: OutcomeOK}
	mode, _ := s.verifyMode()
	if !s.hasOutlet() || mode == verifyYes {
		return s.hasOutlet(), answered
	}
	if mode == verifyNo {
		s.Timeout = describeLimit
	}

	m, a := rd.readMetadata(ctx, method, s)
	if !a.Outcome.OK() && mode == verifyNo {
		a = answered
	}
	return m.has(actionStatus), a
}

// runAgent runs the step's agent with the given action as soon as its device is
// free, and returns the attempt without recording it. Standard output goes to
// stdout unless that is nil.
func (rd *round) runAgent(ctx context.Context, method string, s Step, action string, stdout *capped) Attempt {
	cuts := action == s.Action() && s.cuts()
	if cuts && s.needsWatchdog() {
		s = s.armed(rd.plan, rd.runner.timeout())
	}
	sent := s // s keeps the parameters of the configuration, which name its outlet
	if cuts {
		sent = s.resetting()
	}
	a := Attempt{
		Node: rd.plan.Node, Method: method, Device: s.Device, Agent: s.Agent,
		Action: action, Start: time.Now(), ExitCode: -1,
	}
	lines, err := sent.input(rd.plan.Node, action)
	if err != nil {
		// Validate has refused every plan for which this happens.
		a.fail(OutcomeNotStarted, err.Error())
		return a
	}

	meta := rd.inputMetadata(ctx, method, s)
	lines, s.Timeout = meta.tailor(lines), s.Limit(meta)
	if cuts {
		lines = append(lines, s.patience(meta)...)
	}
	release, err := rd.acquire(ctx, s, meta)
	if err != nil {
		a.fail(OutcomeCancelled, fmt.Sprintf("stopped while waiting for the device: %v", err))
		return a
	}
	defer release()
	if cuts && s.isSBD() {
		if s.Timeout, err = rd.prepareSBD(ctx, method, s, meta); err != nil {
			a.fail(refusal(ctx), err.Error())
			return a
		}
	}

	// The caller writes down that the node may be cut off before that can happen.
	j := job{method: method, step: s, action: action, input: lines, stdout: stdout}
	if s.Command {
		j.node, j.offNotes = rd.plan.Node, rd.offNotes
	}
	switches := cuts || action == actionOn && (rd.powerOn || s.cuts())
	if cuts {
		j.meanwhile = rd.offRecorder(ctx, method, s)
		err = rd.announceOff(ctx, s)
	}
	if err == nil && switches && rd.hooks.Begin != nil {
		a.Start = time.Now()
		j.permit, err = rd.hooks.Begin(ctx, a)
	}
	if err != nil {
		a.fail(OutcomeNotStarted, fmt.Sprintf("it may not be started: %v", err))
		return a
	}

	a = rd.runReading(ctx, j, meta)
	// What sends nothing to a device leaves nothing that could take effect later.
	a.Late = a.Late && switches && s.rule().sends
	return a
}

// recordAttempt adds an attempt to the report and passes it to the log and to the
// End hook.
func (rd *round) recordAttempt(a Attempt) {
	rd.report.Attempts = append(rd.report.Attempts, a)
	a.logTo(rd.runner.log(), len(rd.report.Attempts))
	rd.hooks.end(a)
}
