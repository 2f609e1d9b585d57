package fence

import (
	"fmt"
	"slices"
)

// dummyAgent keeps the state of its outlet in a file.
const dummyAgent = "fence_dummy"

// Pretends reports whether the step's agent is known to report a fence without touching a machine. The agent behind
// a wrapper is known only in a refined plan.
func (s Step) Pretends() bool {
	if baseName(s.Agent) == "true" {
		mode, _ := s.verifyMode()
		return mode != verifyNo && !s.Command // both declare that the exit status is the proof
	}
	return baseName(s.Agent) == dummyAgent || s.wrapsDummy
}

// Void returns why the step must not be run, with the remedy; "" if it may. A step is void if its success could
// leave the node running: its agent only pretends, its outlet may be another node's, or its watchdog may stand still.
func (s Step) Void() string {
	switch {
	case s.Pretends():
		return fmt.Sprintf("the agent %s only pretends to fence: use the agent that fits the device", baseName(s.Agent))
	case s.SharedWith != "":
		return fmt.Sprintf("outlet %v is also that of node %s: correct the plug or the address", s.Outlet(), s.SharedWith)
	case s.onGuest && s.needsPhysical():
		return "the wait proves nothing for this node, since " + MayBePaused + ": " + NoProofRemedy
	}
	return ""
}

// RefutedText says why a method with Refuted is not run.
func RefutedText(node string) string {
	return fmt.Sprintf("node %s kept running after this method had succeeded, so an outlet is wrong or missing, or its watchdog does not work: "+
		"correct the method in the configuration, or switch the machine off and acknowledge that", node)
}

// IsVoid reports whether the method is refuted or has a void step. None of its steps is run then: the others may leave a power supply on.
func (m Method) IsVoid() bool {
	return m.Refuted || slices.ContainsFunc(m.Steps, func(s Step) bool { return s.Void() != "" })
}

// VoidAt returns Void of the step that addresses an outlet.
func (p Plan) VoidAt(o Outlet) string {
	for _, s := range p.Rehearsed() {
		if s.Outlet() == o {
			return s.Void()
		}
	}
	return ""
}
