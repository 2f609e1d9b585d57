package fence

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Off says whether a pending fence has sent an off to an outlet that can stop its machine. The strings are kept in
// records: they are never changed, only added to.
type Off string

// The grades of an off. With any but OffNone, the fence starts the machine by none of its outlets.
const (
	OffNone Off = ""
	// OffSent means that an off may have reached the device.
	OffSent Off = "sent"
	// OffSentWhileOn is OffSent for an outlet that had reported on just before. Any later report of off completes the
	// change from on to off.
	OffSentWhileOn Off = "sent while on"
	// OffDoubted replaces OffSentWhileOn when a hypervisor has replied that the machine is neither on nor off. A report of off
	// may then mean suspended, so it counts only if the device's reply confirms it.
	OffDoubted Off = "doubted"
)

// provedBy reports whether an attempt that found the outlet off completes the change that an off of this grade began.
func (off Off) provedBy(a Attempt) bool {
	return off == OffSentWhileOn || off == OffDoubted && a.reply == rawOff
}

// loginFailed is what the library of fence-agents prints if an agent ends before its first command.
const loginFailed = "Unable to connect/login to fencing device"

// stopsMachine reports whether the step's off is meant to stop the machine, and not only its access to the storage.
func (s Step) stopsMachine() bool {
	return s.hasOutlet() && (s.MayPowerOn() || s.rule().evidence == byChange)
}

// mayStartForProof reports whether the step may have to start the machine in order to see it stop. An unknown agent may
// turn out to be a wrapper of one that does.
func (s Step) mayStartForProof() bool {
	return s.stopsMachine() && (s.rule().evidence == byChange || s.mayNeedChange(Metadata{}) || !Classified(s.Agent))
}

func (p Plan) hasStep(such func(Step) bool) bool {
	return slices.ContainsFunc(p.Methods, func(m Method) bool { return slices.ContainsFunc(m.Steps, such) })
}

// needsAnswerBeforeOff reports whether a step that switches the power sends its off only to a device that has just answered.
// An off that is lost on its way would rule out the start that this step, or a hypervisor, may need for its proof.
func (p Plan) needsAnswerBeforeOff(s Step, m Metadata) bool {
	return s.mayNeedChange(m) || s.stopsMachine() && p.hasStep(func(other Step) bool { return other.Kind() == KindHypervisor })
}

// hasSentOff reports whether this fence has sent an off to the machine by any outlet.
func (rd *round) hasSentOff() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(rd.plan.Offs)), func(off Off) bool { return off != OffNone })
}

// offOf returns the grade of the off that this fence has sent to the outlet of a step.
func (rd *round) offOf(s Step) Off { return rd.plan.Offs[s.Outlet().Print] }

// awaitsOff reports whether the outlet of a step has reported on, and has then been sent an off by this fence.
func (rd *round) awaitsOff(s Step) bool {
	return rd.offOf(s) == OffSentWhileOn || rd.offOf(s) == OffDoubted
}

// hasDoubtedOff reports whether an off of this fence may have ended in a suspension.
func (p Plan) hasDoubtedOff() bool {
	return slices.Contains(slices.Collect(maps.Values(p.Offs)), OffDoubted)
}

// doubtOffs follows a hypervisor's reply of neither on nor off. It concerns all outlets, since they lead to one machine.
func (rd *round) doubtOffs(ctx context.Context) {
	rd.plan.MayBeSuspended = true
	for _, m := range rd.plan.Methods {
		for _, s := range m.Steps {
			if rd.offOf(s) == OffSentWhileOn {
				rd.warnUnrecorded(m.Name, s, rd.recordOff(ctx, s.Outlet(), OffDoubted))
			}
		}
	}
}

func (rd *round) warnUnrecorded(method string, s Step, err error) {
	if err != nil {
		rd.runner.log().Warn("result of an off is not recorded", "node", rd.plan.Node, "method", method, "device", s.Device, "err", err)
	}
}

// setOff records the grade of the off of a step. A plan that never starts a machine is spared the commit.
func (rd *round) setOff(ctx context.Context, s Step, off Off) error {
	if !rd.plan.recordsOff(s) {
		return nil
	}
	return rd.recordOff(ctx, s.Outlet(), off)
}

func (p Plan) recordsOff(s Step) bool { return s.stopsMachine() && p.hasStep(Step.mayStartForProof) }

// recordOff changes the grade of an outlet's off, first with the caller. If that fails, only a doubt holds for the rest of the round.
func (rd *round) recordOff(ctx context.Context, o Outlet, off Off) (err error) {
	if rd.plan.Offs[o.Print] == off {
		return nil
	}
	if rd.hooks.Off != nil {
		err = rd.hooks.Off(ctx, o, off)
	}
	if err == nil || off == OffDoubted {
		offs := map[string]Off{} // the caller's map stays as it is
		maps.Copy(offs, rd.plan.Offs)
		offs[o.Print] = off
		rd.plan.Offs = offs
	}
	return err
}

// announceOff records the off of a step before its agent starts, so that it is known if this round never ends.
func (rd *round) announceOff(ctx context.Context, s Step) error {
	if rd.offOf(s) != OffNone {
		return nil
	}
	return rd.setOff(ctx, s, OffSent)
}

// offRecorder returns the job.meanwhile of a step that cuts. A grade that can become a proof is recorded only once the agent
// starts: its withdrawal could be lost with the master.
func (rd *round) offRecorder(ctx context.Context, method string, s Step) func(ended <-chan struct{}) {
	switch {
	case rd.offNotes != "":
		return func(ended <-chan struct{}) { rd.followOffNotes(ctx, rd.offNotes, ended) }
	case s.hasOutlet() && rd.reportedOn == s.Outlet():
		return func(<-chan struct{}) { rd.warnUnrecorded(method, s, rd.setOff(ctx, s, OffSentWhileOn)) }
	}
	return nil
}

// runOff runs the action of a step that has an outlet, and corrects the announcement by what the agent has done.
func (rd *round) runOff(ctx context.Context, method string, s Step) Attempt {
	before := rd.offOf(s)
	a := rd.runAgent(ctx, method, s, s.Action(), nil)
	rd.reportedOn = Outlet{}
	if before == OffSentWhileOn && rd.offOf(s) == OffDoubted {
		before = OffDoubted
	}
	switch {
	case a.sentNothing():
		rd.warnUnrecorded(method, s, rd.setOff(ctx, s, before))
	case a.Outcome.OK(): // the agent has found the outlet on
		rd.warnUnrecorded(method, s, rd.setOff(ctx, s, OffSentWhileOn))
	}
	return a
}

// sentNothing reports whether the attempt of an off is known not to have reached the device.
func (a Attempt) sentNothing() bool {
	return a.Outcome == OutcomeNotStarted || a.foundNotOn() || a.Outcome == OutcomeFailed && strings.Contains(a.Tail, loginFailed)
}

// foundNotOn reports whether the agent has taken the outlet for off before it acted, whatever the device replied.
func (a Attempt) foundNotOn() bool {
	return a.wasOff && (a.Outcome.OK() || a.Outcome == OutcomeUnknown)
}

// notOffYet returns the failed status attempt of an outlet that awaits its off, with that fact in its reason.
func notOffYet(a Attempt, s Step) Attempt {
	a.Reason = fmt.Sprintf("outlet %v was sent an off and does not report off yet: %s", s.Outlet(), a.Reason)
	return a
}
