package fence

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
)

// statusOff matches what the library of fence-agents prints before it exits with exitOff.
var statusOff = regexp.MustCompile(`(?i)Status: OFF`)

// stockName returns the name of the step's agent in fence-agents. The metadata has it if the agent is a site's wrapper.
func (s Step) stockName(m Metadata) string {
	if Classified(s.Agent) {
		return baseName(s.Agent)
	}
	return baseName(cmp.Or(m.name, s.Agent))
}

// needsChange reports whether the step switches the power with an agent whose device never tells off from unknown.
func (s Step) needsChange(m Metadata) bool {
	reader, ambiguous := rawReaderFor(s.stockName(m), s.Outlet().Plug)
	return ambiguous && len(reader) == 0 && s.stopsMachine()
}

// mayNeedChange reports whether the step switches the power with an agent that reports unknown as off. Only its run shows whether
// the device's reply can be read.
func (s Step) mayNeedChange(m Metadata) bool {
	_, ambiguous := rawReaderFor(s.stockName(m), s.Outlet().Plug)
	return ambiguous && s.stopsMachine()
}

// runReading runs an agent. If that reports off without having switched anything, although the device has
// not said so, the outcome is OutcomeUnknown.
func (rd *round) runReading(ctx context.Context, j job, m Metadata) Attempt {
	agent := j.step.stockName(m)
	reader, ambiguous := rawReaderFor(agent, j.step.Outlet().Plug)
	if ambiguous && len(reader) > 0 {
		var err error
		if j.transcript, err = newRawTranscript(); err != nil {
			rd.runner.log().Warn("replies of the fence device cannot be read", "device", j.step.Device, "agent", j.step.Agent, "err", err)
		} else {
			defer j.transcript.Close()
		}
	}

	a, started := rd.runJob(ctx, j, m)
	if started && !a.Outcome.OK() {
		a.Late = true
	}
	exitedOff := j.action == actionStatus && a.Outcome == OutcomeFailed && a.ExitCode == exitOff
	switch {
	case exitedOff && !a.saidOff && failsWithExitOff(agent, a.Tail):
		a.fail(OutcomeUnknown, "the agent exited with status 2 and reported no power state")
	case ambiguous && (exitedOff || a.foundOff()):
		rd.confirmOff(&a, j, reader)
	}
	if a.reply == rawNotOff && (j.step.Kind() == KindHypervisor || KindOf(agent) == KindHypervisor) {
		rd.doubtOffs(ctx)
	}
	return a
}

// failsWithExitOff reports whether exit status 2 without a status line is an error. It is also the status of
// fence_ibm_vpc for bad arguments, and of an interpreter that cannot read its script. A site's agent may print anything else.
func failsWithExitOff(agent, output string) bool {
	return agent == "fence_ibm_vpc" || crash().MatchString(output) || Classified(agent) && complaint.MatchString(output)
}

// confirmOff compares an agent's report of off with the reply of its device.
func (rd *round) confirmOff(a *Attempt, j job, reader rawReader) {
	state, words := rawUnseen, ""
	if j.transcript != nil {
		state, words = reader.Read(j.transcript.Text())
	}
	a.reply, a.unconfirmed = state, state == rawUnseen
	if state == rawNotOff {
		words, _ = shorten(printable(rd.runner.redactor(j).redactOutput(words)), maxTailLine)
		a.fail(OutcomeUnknown, fmt.Sprintf("the agent reports outlet %v as off, but the device replied: %s", j.step.Outlet(), cmp.Or(words, "no state")))
		a.Tail = "" // it says "Success"
	}
}

// unconfirmedText says why an off without the device's reply proves nothing.
func unconfirmedText(s Step) string {
	return fmt.Sprintf("the agent found outlet %v off, which it also reports for an unknown state", s.Outlet())
}

// proveByChange follows an attempt that found the outlet off, if nothing shows that this is not "unknown". An outlet
// that can be switched on and then off is neither missing nor out of control.
func (rd *round) proveByChange(ctx context.Context, method string, s Step, found Attempt) error {
	if err := rd.switchOnForProof(ctx, method, s, found); err != nil {
		return err
	}
	rd.reportedOn = s.Outlet() // the agent has waited for that
	a := rd.runOff(ctx, method, s)
	if a.unconfirmed {
		a.fail(OutcomeUnknown, unconfirmedText(s))
	}
	return rd.conclude(a)
}

// switchOnForProof is the first half of proveByChange. A fabric port is never opened.
func (rd *round) switchOnForProof(ctx context.Context, method string, s Step, found Attempt) error {
	if meta, _ := rd.runner.recall(s.Agent); s.stockName(meta) == "fence_kubevirt" {
		// An on would create another instance, whose stop says nothing about the first.
		found.fail(OutcomeUnknown, fmt.Sprintf("the instance of %v was gone before this fence, and still runs if it was force-deleted: check its host", s.Outlet()))
		return rd.conclude(found)
	}
	found.fail(OutcomeUnknown, unconfirmedText(s))
	if err := rd.conclude(found); !s.MayPowerOn() || rd.plan.MayBeSuspended || rd.plan.LeaveOff || rd.hasSentOff() {
		return err
	}
	if err := rd.conclude(rd.runAgent(ctx, method, s, actionOn, nil)); err != nil {
		return fmt.Errorf("%s: %w", unconfirmedText(s), err)
	}
	return nil
}

// isAskedAhead reports whether the step may need an on for its proof, which the off of an earlier step would rule out.
func (s Step) isAskedAhead(earlier []Step, m Metadata) bool {
	return s.rule().evidence == byStatus && s.mayNeedChange(m) && slices.ContainsFunc(earlier, Step.stopsMachine)
}

// prepareFeeds sends the ons that the later steps of a method need for their proof, before the first off.
func (rd *round) prepareFeeds(ctx context.Context, method string, steps []Step) error {
	for i, s := range steps {
		meta, _ := rd.runner.recall(s.Agent)
		if rd.hasSentOff() || !s.isAskedAhead(steps[:i], meta) {
			continue
		}
		power, status := rd.askPower(ctx, method, s)
		rd.reportedOn = Outlet{} // other steps come in between
		switch {
		case power == PowerNone && !status.Outcome.OK():
			return rd.conclude(status)
		case power == PowerOff && status.unconfirmed && rd.hooks.trust(s.Outlet()) == TrustSeen:
			if err := rd.switchOnForProof(ctx, method, s, status); err != nil {
				return err
			}
		}
	}
	return nil
}
