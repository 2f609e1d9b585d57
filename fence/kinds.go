package fence

// Kind is what an agent does to a machine. It decides what counts as proof.
type Kind int

// The kinds. An agent that is not known by name or by its metadata cuts the power.
const (
	// KindPower: the agent switches the machine off, and on again.
	KindPower Kind = iota
	// KindAccess: it cuts the machine off the storage. The machine runs on.
	KindAccess
	// KindWait: it sends nothing, and waits for the message of the machine's crashed kernel.
	KindWait
	// KindOperator: there is no program; an operator switches the machine off.
	KindOperator
	// KindAsk: its success does not mean that anything was cut off. It may stand
	// in a method beside others, and forbid it.
	KindAsk
	// KindHypervisor: like KindPower, but it also reports a suspended machine as off,
	// does not stop that machine, and resumes it when it is asked for on.
	KindHypervisor
	// KindReset: it can only reset the machine, as SBD does, and has no status that means anything.
	KindReset
	// KindWatchdog: it sends nothing, and waits until the machine's watchdog must have reset it.
	KindWatchdog
)

// evidence is what shows that a step has done its work.
type evidence int

const (
	// byNothing: the success of the step proves nothing.
	byNothing evidence = iota
	// byStatus: the outlet reports off, and is known to be the node's.
	byStatus
	// byChange: the outlet reports on, the agent switches it off, and it reports off, all in one fence.
	byChange
	// byRun: one whole run of the agent exits with 0.
	byRun
	// byOperator: an operator acknowledges the fence.
	byOperator
)

// rule is how the agents of one kind fence.
type rule struct {
	// name is that of the kind in the manual.
	name     string
	evidence evidence
	// action is what the agent is asked for in place of off and reboot; empty if the step decides.
	action string
	// sends: the agent sends a command to a device, so a run that failed may still take effect.
	sends bool
	// powerOn: the outlet may be switched on after the proof, because the machine can then only boot.
	powerOn bool
	// stops: after the proof the machine can come back only with another boot ID.
	stops bool
	// restarts: the machine boots again without a power-on by the lock servers.
	restarts bool
	// timed: the proof is that time has passed, which holds only for a machine that is not suspended.
	timed bool
}

// rules is the one place that says what counts as proof.
var rules = map[Kind]rule{
	KindPower:      {name: "power", evidence: byStatus, sends: true, powerOn: true, stops: true},
	KindHypervisor: {name: "hypervisor", evidence: byChange, sends: true, powerOn: true, stops: true},
	KindReset:      {name: "reset", evidence: byRun, action: actionReboot, sends: true, stops: true, restarts: true, timed: true},
	KindAccess:     {name: "fabric", evidence: byStatus, action: actionOff, sends: true},
	KindWatchdog:   {name: "watchdog", evidence: byRun, action: actionOff, stops: true, restarts: true, timed: true},
	KindWait:       {name: "kdump", evidence: byRun, action: actionOff, restarts: true},
	KindOperator:   {name: "manual", evidence: byOperator, action: actionOff, restarts: true},
	KindAsk:        {name: "check", sends: true},
}

// String returns the name of the kind in the manual.
func (k Kind) String() string { return rules[k].name }

// Stops reports whether a machine that was fenced by an agent of this kind can come back only
// with another boot ID.
func (k Kind) Stops() bool { return rules[k].stops }

// Kind returns the kind of the step's agent.
func (s Step) Kind() Kind {
	if kind := KindOf(s.Agent); kind != KindPower {
		return kind
	}
	return s.Declared
}

func (s Step) rule() rule { return rules[s.Kind()] }

// ResetOnly reports whether the step's agent can only reset the machine, as fence_sbd does. It is
// run once, for reboot, and is never asked for status or on.
func (s Step) ResetOnly() bool { return s.Kind() == KindReset }

// MayPowerOn reports whether the step's device may be asked for on after the node's locks have moved,
// provided that the step's own method gave the proof. It is false for a fabric and for SBD. A hypervisor
// may be asked only for the machine that the method has stopped; Method.Expand has no other on.
func (s Step) MayPowerOn() bool { return s.rule().powerOn && !s.AccessOnly && !s.Command }

// Stops reports whether the success of the step means that the machine can come back only with another boot ID.
func (s Step) Stops() bool { return s.cuts() && s.rule().stops && !s.AccessOnly }
