package ccs

import (
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/fence"
)

// Values of the key "proves" of a device.
const (
	wordPower      = "power"
	wordAccess     = "access"
	wordHypervisor = "hypervisor"
	wordReset      = "reset"
)

// declaredKinds are the values of "proves" that came with level 2. Each gives the agent another kind.
var declaredKinds = map[string]fence.Kind{wordHypervisor: fence.KindHypervisor, wordReset: fence.KindReset}

// provesChoices explains the values of "proves".
const provesChoices = `"power" if the machine has lost its power when the agent succeeds, "hypervisor" if it may be only suspended, ` +
	`"reset" if the agent can only reset it, "access" if it is only cut off`

// defaultProves returns the value of "proves" for a device that sets none. It is part of the digest of
// the configuration, so it must stay the same for each agent in all versions.
func defaultProves(agent string) string {
	if fence.KindOf(agent).Stops() && agentName(agent) != processAgent || fence.FormerlyPower(agent) {
		return wordPower
	}
	return wordAccess
}

// readProves reads the key proves of a device.
func (l *loader) readProves(s *section, it item, d *Device) {
	if it.sec != nil {
		l.fault(s.file, it.line, `"proves" is a value, not a section`, `write proves = "power" or proves = "access"`)
		return
	}
	text, ok := l.str(s, it)
	if !ok {
		return
	}

	word, kind := strings.ToLower(text), fence.KindOf(d.Agent)
	declared, declares := declaredKinds[word]
	switch {
	case declares && !mayDeclare(d.Agent, declared):
		l.fault(s.file, it.line, fmt.Sprintf("the fence device %q cannot have proves = %q: %s is an agent of the kind %q", s.name, word, agentName(d.Agent), kind),
			"remove the line")
	case declares:
		l.cfg.needs(2, fmt.Sprintf("proves = %q", word))
	case word == wordPower && !kind.Stops():
		report := l.fault
		if fence.FormerlyPower(d.Agent) {
			report = l.warn
		}
		report(s.file, it.line, fmt.Sprintf("the fence device %q cannot prove that a machine lost its power: %s %s", s.name, agentName(d.Agent), fence.Does(d.Agent)),
			`write proves = "access" or remove the line`)
	case word != wordPower && word != wordAccess:
		l.fault(s.file, it.line, fmt.Sprintf("proves = %s of fence device %q is unknown", quote(text), s.name), "write "+provesChoices)
		return
	}
	d.proves, d.provesSet = word, true
}

// mayDeclare reports whether an agent can work as one of the given kind. A known power switch is never
// reset-only, since many report a reboot as done when they have accepted it. Pacemaker has no status action.
func mayDeclare(agent string, kind fence.Kind) bool {
	switch own := fence.KindOf(agent); {
	case own == kind, !fence.Classified(agent):
		return true
	case agentName(agent) == fence.PacemakerAgent:
		return kind == fence.KindReset
	default:
		return own == fence.KindPower && kind == fence.KindHypervisor
	}
}

// lacksReboot reports whether a method does not reboot its node, although the cluster has several lock servers.
func (c *Config) lacksReboot(m fence.Method) bool {
	// fence_process stands in for a power switch in tests, which start the process again themselves.
	standsIn := func(s fence.Step) bool {
		d, ok := c.Device(s.Device)
		return ok && agentName(d.Agent) == processAgent && !d.provesSet
	}
	return len(c.Lock.Servers) > 1 && !m.Reboots() && !slices.ContainsFunc(m.Steps, standsIn)
}

const cureReboot = "clusters with several lock servers need methods that do: use a device that switches the power, with the action reboot"

// proofFaults returns warnings about the defects of a node's methods, except for the shared outlets that the loader finds, and about steps that are not
// run as they are written. agents may be nil.
func (c *Config) proofFaults(n *Node, agents fence.Refiner) (faults []Fault) {
	plan := c.MethodsPlan(n.Name)
	if agents != nil {
		plan = agents.Refine(plan)
	}
	for i, m := range plan.Methods {
		faults = append(faults, c.methodFaults(n, n.Methods[i], m)...)
	}
	if c.Lock.FenceCommand == "" {
		return faults
	}
	// The command may run the methods by fence_node, but it decides itself about the power-on.
	faults = slices.DeleteFunc(faults, func(f Fault) bool { return f.Defect() != PretendingAgent && f.Defect() != SharedOutlet })
	command := fence.Plan{Methods: []fence.Method{{Steps: []fence.Step{{Agent: c.Lock.FenceCommand, Command: true}}}}}
	if agents != nil {
		command = agents.Refine(command)
	}
	if command.Methods[0].Steps[0].Pretends() {
		faults = append(faults, Fault{
			File: ClusterFile, Text: commandKey + " only pretends to fence", Cure: "remove it, or name a script that fences", defect: defectID{kind: PretendingAgent},
		})
	}
	return faults
}

// methodFaults is proofFaults for one method, as it is written and as it is run.
func (c *Config) methodFaults(n *Node, written Method, m fence.Method) (faults []Fault) {
	where := fmt.Sprintf("the method %q of node %q", m.Name, n.Name)
	warn := func(kind Defect, subject string, line int, text, cure string) {
		faults = append(faults, Fault{File: NodesFile, Line: line, Text: where + text, Cure: cure, defect: defectID{kind, n.Name, subject}})
	}
	if c.lacksReboot(m) {
		warn(NoReboot, m.Name, written.line, " does not reboot the node", cureReboot)
	}
	steps := m.Steps
	for _, use := range written.Uses {
		s := steps[0]
		steps = steps[len(c.step(n, use).PerPlug()):]
		d, _ := c.Device(use.Device)
		if s.Pretends() {
			warn(PretendingAgent, m.Name+"/"+d.Name, use.line, fmt.Sprintf(" uses device %q, whose agent %s only pretends to fence", d.Name, agentName(d.Agent)),
				"use the agent that fits the device, or fence_manual")
		}
		if s.SharedWith != use.sharedWith {
			warn(SharedOutlet, m.Name+"/"+d.Name, use.line, fmt.Sprintf(" has the same outlet (%s) as the node %q", d.Name, s.SharedWith), cureShared(d.Agent))
		}
		if flaw, remedy := s.Flaw(); flaw != "" {
			warn(FlawedStep, m.Name+"/"+d.Name, use.line, fmt.Sprintf(" cannot work with device %q: %s", d.Name, flaw), remedy)
		}
		switch action := actionOf(mergeParams(use, d)); {
		case !m.Sends(s):
			warn(NoDefect, "", use.line, fmt.Sprintf(" asks device %q for on, which is not sent: the node could write again without a reboot", d.Name), "remove the step")
		case s.ResetOnly() && (action == "off" || action == "disable"):
			warn(NoDefect, "", use.line, fmt.Sprintf(" asks device %q for off, but the node is reset: only that can be proved", d.Name), "remove the action")
		}
	}
	return faults
}

// needsNoOff reports whether a device works although its agent has no action off.
func (d *Device) needsNoOff(m fence.Metadata) bool {
	if fence.Classified(d.Agent) {
		return fence.KindOf(d.Agent) == fence.KindAsk
	}
	kind, _ := m.Kind()
	return kind == fence.KindReset
}

// kind warns of a device whose kind is known neither from the name of its agent nor from the metadata, and of
// one whose metadata contradicts "proves".
func (c *agentCheck) kind(d *Device, m fence.Metadata) {
	kind, decided := m.Kind()
	switch {
	case fence.Classified(d.Agent) && agentName(d.Agent) != fence.PacemakerAgent: // Pacemaker may use a device of any kind
	case !decided && !d.provesSet:
		c.warn(FenceFile, d.line, fmt.Sprintf("it is not known what the agent %s of fence device %q proves; it is treated as a power switch, and asked for on after a fence", d.Agent, d.Name),
			"set proves to "+provesChoices)
	case kind == fence.KindAccess && d.provesSet && d.proves == wordPower:
		c.warn(FenceFile, d.line, fmt.Sprintf("the fence device %q cannot prove that a machine lost its power: by its metadata %s only cuts it off", d.Name, agentName(d.Agent)),
			`write proves = "access" or remove the line`)
	}
}

// refinedMethods adds the warnings of proofFaults that follow only from the metadata of the agents.
func (c *agentCheck) refinedMethods(n *Node) {
	known := c.cfg.proofFaults(n, nil)
	for _, f := range c.cfg.proofFaults(n, c.runner) {
		if !slices.Contains(known, f) {
			c.faults = append(c.faults, f)
		}
	}
}

// isUnstated reports whether neither the device nor the list of agents says what its agent proves.
func (d *Device) isUnstated() bool { return !d.provesSet && !fence.Classified(d.Agent) }
