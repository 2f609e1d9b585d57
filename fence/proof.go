package fence

import (
	"context"
	"fmt"
	"regexp"
	"slices"
)

// alreadyOff matches what agents write when the power was off before they acted.
var alreadyOff = regexp.MustCompile(`(?i)already\s+(powered\s+)?off`)

// runStep runs one step that comes before the check, and collects what its kind needs as proof.
func (rd *round) runStep(ctx context.Context, method string, s Step) error {
	switch {
	case s.Command:
		return rd.conclude(rd.runCommand(ctx, method, s))
	case !s.hasOutlet():
		return rd.conclude(rd.runAgent(ctx, method, s, s.Action(), nil))
	case s.rule().evidence == byChange:
		return rd.stopRunning(ctx, method, s)
	}
	return rd.switchOff(ctx, method, s)
}

// switchOff runs a step whose proof is a status of off. An outlet that has never reported on for the
// node is asked first: only if it goes from on to off does its success prove anything. The same holds for
// the power of a machine that may be suspended, since this agent may only be asking the same hypervisor.
// An earlier round of this fence may have seen the on.
func (rd *round) switchOff(ctx context.Context, method string, s Step) error {
	meta, _ := rd.runner.recall(s.Agent)
	awaited := rd.offOf(s) == OffSentWhileOn
	doubtful := !awaited && rd.hooks.trust(s.Outlet()) == TrustUnknown
	suspended := !awaited && rd.plan.MayBeSuspended && s.Stops()
	careful := !awaited && rd.plan.needsAnswerBeforeOff(s, meta)
	if doubtful || suspended || careful {
		switch power, status := rd.askPower(ctx, method, s); {
		case power == PowerOn:
			doubtful = false
		case power == PowerOff && rd.offOf(s).provedBy(status):
			return nil
		case suspended:
			return rd.conclude(rd.notRun(method, s, OutcomeMayBeSuspended, fmt.Sprintf(
				"the hypervisor reported node %s as off and has not started it, and outlet %v does not report on", rd.plan.Node, s.Outlet())))
		case power == PowerOff && doubtful:
			return rd.conclude(rd.notRun(method, s, OutcomeNotBelieved, neverSeenOn(rd.plan.Node, s)))
		case power == PowerOff && status.unconfirmed && s.stopsMachine():
			return rd.proveByChange(ctx, method, s, status)
		case power == PowerNone && careful && !status.Outcome.OK():
			return rd.conclude(status)
		}
	}

	a := rd.runOff(ctx, method, s)
	if doubtful && a.Outcome.OK() && a.wasOff {
		a.fail(OutcomeNotBelieved, neverSeenOn(rd.plan.Node, s))
	}
	if a.Outcome.OK() && a.unconfirmed && !awaited {
		return rd.proveByChange(ctx, method, s, a)
	}
	return rd.conclude(a)
}

// neverSeenOn returns the reason why an outlet that is off proves nothing.
func neverSeenOn(node string, s Step) string {
	return fmt.Sprintf("outlet %v was off already and has never reported on for node %s, so it may be another machine's", s.Outlet(), node)
}

// stopRunning runs a step whose proof is a change from on to off. The off of an earlier round may bring it about: a
// machine can take longer to stop than any agent waits.
func (rd *round) stopRunning(ctx context.Context, method string, s Step) error {
	before := rd.offOf(s)
	stopped, err := rd.findRunning(ctx, method, s)
	if err != nil && s.MayMissGuest() {
		rd.forgetOff(ctx, method, s)
	}
	if err != nil || stopped {
		return err
	}
	a := rd.runOff(ctx, method, s)
	stoppedLate := a.Outcome.OK() && before.provedBy(a)
	if a.foundNotOn() && !stoppedLate {
		rd.plan.MayBeSuspended = true
		a.fail(OutcomeMayBeSuspended, fmt.Sprintf("outlet %v was off before the agent acted, which is also what a suspended machine reports", s.Outlet()))
	}
	err = rd.conclude(a)
	if err != nil && s.MayMissGuest() {
		rd.forgetFailedOff(ctx, method, s, a)
	}
	return err
}

// findRunning returns nil when the outlet of a step has reported on, or has been stopped by an earlier off of this fence. Any
// other machine that is reported off is started first, while its locks are retained: the agent would not stop a suspended one.
// A guest that may run on another host is never started.
func (rd *round) findRunning(ctx context.Context, method string, s Step) (stopped bool, _ error) {
	unanswered := func(a Attempt) error {
		if rd.plan.MayBeSuspended { // said in each round, since the ledger keeps only the newest attempts
			a.fail(OutcomeMayBeSuspended, a.why())
		}
		return rd.conclude(a)
	}
	can, a := rd.canAsk(ctx, method, s)
	if !a.Outcome.OK() {
		return false, unanswered(a)
	}
	if !can {
		return false, rd.conclude(rd.notRun(method, s, OutcomeRefused,
			"the agent's metadata lists no status action, so a stopped machine cannot be told from a suspended one; if it has one, set verify = \"yes\""))
	}

	a = rd.runAgent(ctx, method, s, actionStatus, nil)
	power := rd.reportPower(a, s, false)
	neither := a.Outcome == OutcomeUnknown && a.saidOff // suspended is among the states that are neither on nor off
	switch {
	case power == PowerOn:
	case power == PowerOff && rd.offOf(s).provedBy(a):
		stopped = true
	case power == PowerOff && rd.awaitsOff(s):
		rd.plan.MayBeSuspended = true
		return false, rd.conclude(rd.notRun(method, s, OutcomeMayBeSuspended, fmt.Sprintf(
			"a hypervisor has replied that the machine is not off, and outlet %v also reports a suspended machine as off", s.Outlet())))
	case rd.awaitsOff(s):
		rd.plan.MayBeSuspended = rd.plan.MayBeSuspended || neither
		return false, unanswered(notOffYet(a, s))
	case power == PowerNone && !neither:
		return false, unanswered(a)
	case s.MayMissGuest():
		rd.plan.MayBeSuspended = true // it may just as well be saved on this host
		return false, rd.conclude(rd.notRun(method, s, OutcomeMayBeSuspended, mayRunElsewhere(s, a)))
	case rd.hooks.trust(s.Outlet()) == TrustUnknown:
		rd.plan.MayBeSuspended = true
		return false, rd.conclude(rd.notRun(method, s, OutcomeMayBeSuspended, neverSeenOn(rd.plan.Node, s)))
	default:
		rd.plan.MayBeSuspended = true
		started := rd.start(ctx, method, s)
		if neither && !started.Outcome.OK() { // only the status has the device's reply, which says what to repair
			started.Reason += "; before that, " + a.Reason
		}
		if err := rd.conclude(started); err != nil {
			return false, err
		}
	}
	rd.plan.MayBeSuspended = false
	return stopped, nil
}

// start starts or resumes the machine of a step, and returns a successful attempt if it then reports on.
func (rd *round) start(ctx context.Context, method string, s Step) Attempt {
	const what = "outlet %v reports off, which is also what a suspended machine reports, and the machine is not started to find out, since %s"
	switch {
	case rd.hasSentOff():
		return rd.notRun(method, s, OutcomeMayBeSuspended, fmt.Sprintf(what, s.Outlet(), "this fence has already sent it an off"))
	case rd.plan.Released:
		return rd.notRun(method, s, OutcomeMayBeSuspended, fmt.Sprintf(what, s.Outlet(), "its locks could move meanwhile"))
	case rd.plan.LeaveOff:
		return rd.notRun(method, s, OutcomeMayBeSuspended, fmt.Sprintf(what, s.Outlet(), "it had logged out"))
	case !s.MayPowerOn():
		return rd.notRun(method, s, OutcomeMayBeSuspended, fmt.Sprintf(what, s.Outlet(), `the device has proves = "access"`))
	}

	a := rd.runAgent(ctx, method, s, actionOn, nil)
	if a.Outcome.OK() && rd.readPower(ctx, method, s) != PowerOn {
		a.fail(OutcomeMayBeSuspended, fmt.Sprintf("the agent reported success, but outlet %v does not report on", s.Outlet()))
		a.Late = true
	}
	return a
}

// waitsInVain reports whether the proof of a method is only that time has passed, although the machine
// may be suspended. Its watchdog does not count then, and an on that was given up may still resume it.
func (rd *round) waitsInVain(steps []Step) bool {
	return rd.plan.MayBeSuspended && !slices.ContainsFunc(steps, func(s Step) bool { return s.cuts() && !s.rule().timed })
}

// LeftSuspended reports whether the earlier attempts of a pending fence, oldest first, have left open
// whether the machine is suspended; see Plan.MayBeSuspended. Device, Action and Outcome of each are used.
func (p Plan) LeftSuspended(attempts []Attempt) bool {
	suspends := map[string]bool{} // by device
	for _, m := range p.Methods {
		for _, s := range m.Steps {
			suspends[s.Device] = s.rule().evidence == byChange
		}
	}
	for _, a := range slices.Backward(attempts) {
		switch hypervisor, configured := suspends[a.Device]; {
		case a.Outcome == OutcomeMayBeSuspended, !configured && a.Action == actionOn && !a.Outcome.OK():
			return true
		case !hypervisor:
		case a.Action == actionOn:
			return !a.Outcome.OK()
		case a.Action == actionOff && a.Outcome != OutcomeRefused && a.Outcome != OutcomeNotBelieved:
			return false // it is sent only to a machine that has reported on
		}
	}
	return false
}

// resetting returns the step with what fence_sbd needs to write a reset message and then wait for
// msgwait. Its own timeout is shorter than the usual msgwait; that of the step limits the run.
func (s Step) resetting() Step {
	if baseName(s.Agent) != SBDAgent {
		return s
	}
	set := []Param{{Key: "method", Value: "cycle"}, {Key: "disable_timeout", Value: "1"}}
	rest := slices.DeleteFunc(slices.Clone(s.Params), func(p Param) bool {
		return slices.ContainsFunc(set, func(q Param) bool { return q.Key == newerKey(p.Key) })
	})
	s.Params = append(rest, set...)
	return s
}
